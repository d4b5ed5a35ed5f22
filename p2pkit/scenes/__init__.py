"""Runs a protocol's scripts and guides on a cluster, and explains what happened.

- A scene: ``start``, then ``director``, which runs ``scripts`` and ``actions``.
- A guide or an example: ``examples``, ``scenario``, ``slides``.
- One operation: ``joined_log``, ``membership``, ``broadcasts``, ``background``,
  ``uncounted``, ``following``; ``silent_call`` if it sent nothing.
- Its steps: ``lookup_steps``, ``narration``, ``steps``, ``packets``.
- What its picture says: ``story``, ``story_builder``, ``hops``, ``path_story``,
  ``story_text``.
- What calls cost on the wire: ``cost``, ``cost_packets``.
- The cell that repeats a run: ``as_python``.
"""
