"""What a peer on real sockets needs: files on disk, trackers and web servers."""
