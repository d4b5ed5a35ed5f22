"""Runs a protocol's scripts and guides on a cluster.

- A scene: ``start``, then ``director``, which runs ``scripts`` and ``actions``.
- A guide or an example: ``examples``, ``scenario``, ``slides``.
- The cell that repeats a run: ``as_python``.
"""
