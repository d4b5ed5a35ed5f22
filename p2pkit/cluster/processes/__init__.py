"""What a cluster needs of the operating system: processes, addresses and networks."""
