"""The scenario of each listing, on which an edited copy is compared with it.

None overrides a setting or a parameter, so that an edited default takes effect. A
node's id is the hash of its address, so with a fixed port, the same nodes hold the
value for every seed.
"""

KADEMLIA = """\
cluster = Cluster(Kademlia, 17, carrier="virtual", seed=SEED, port=6888)
cluster.wait_ready()
key = cluster[14].put(b"hello")
cluster.kill([3, 4])  # the two nodes closest to the key
cluster.advance(3700)  # past the hourly refresh
assert cluster[7].get(key) == b"hello"
"""

CHORD = """\
cluster = Cluster(Chord, 18, carrier="virtual", seed=SEED, port=6888)
cluster.wait_ready()
key = cluster[0].put(b"hello")
cluster.kill(0)  # the successor of the key
cluster.advance(60)
assert cluster[12].get(key) == b"hello"
"""

RUMOR = """\
cluster = Cluster(Rumor, 16, carrier="virtual", seed=SEED)
cluster.wait_ready()
cluster.kill(5)
cluster[0].publish(b"hello")
cluster.advance(12)
assert not any(node.inspect()["hot"] for node in cluster.alive), "all nodes stop"
"""

_SEARCH = """\
links = {name}.topology or topologies.grid(5, 5)
cluster = Cluster({name}, 25, carrier="virtual", seed=SEED, topology=links)
cluster.wait_ready()
cluster.link(latency=0.1)
cluster[{holder}].share("Birch Song")
cluster.kill({dead})
assert cluster[0].search("birch") != []
"""

FLOODING = _SEARCH.format(name="Flooding", holder=23, dead=12)
RANDOM_WALK = _SEARCH.format(name="RandomWalk", holder=12, dead=3)
