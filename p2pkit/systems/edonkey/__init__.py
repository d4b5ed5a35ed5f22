"""eDonkey: file sharing with index servers, upload queues and credits."""
