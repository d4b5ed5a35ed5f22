"""BitTorrent: a swarm of peers that download one file from each other."""
