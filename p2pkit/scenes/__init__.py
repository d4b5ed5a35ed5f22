"""Runs a protocol's scripts and guides on a cluster, and explains what happened.

- A scene: ``start``, then ``director``, which runs ``scripts`` and ``actions``.
- A guide or an example: ``examples``, ``example_scripts``, ``slides``, ``plain_story``.
- One operation: ``following``, then ``narration``, ``steps`` and ``packets``.
- The cell that repeats a run: ``as_python``.
"""
