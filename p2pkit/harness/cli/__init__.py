"""The commands of the harness: ``test``, ``conform`` and ``maelstrom``."""
