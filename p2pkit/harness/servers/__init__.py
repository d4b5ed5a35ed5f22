"""External servers as nodes: unmodified programs that use their own sockets."""
