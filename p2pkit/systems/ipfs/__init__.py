"""IPFS: content addressing with Merkle DAGs, and block exchange over libp2p."""
