"""Local services for nodes on real sockets: files and HTTP servers."""
