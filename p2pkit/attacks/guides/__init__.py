"""The guides to attacks, see `core.guide`: ``eclipse.py`` and ``reflection.py``.

Each script runs an attack and its defense, and tells what the messages and the nodes'
state show. Where a sentence gives a reason, `expect` checks it against them.
"""
