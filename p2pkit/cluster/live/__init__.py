"""Live frames: the changes that hosts report while a cluster is being watched."""
