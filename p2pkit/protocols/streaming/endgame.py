"""The endgame: near a segment's deadline, what it lacks is asked of several neighbors.

What it shows: mesh and trees expect each chunk from one neighbor, and need seconds to
give that one up: its maps may still come while our request is stuck on the way there.
Two such waits are more than a segment has. So in the end a chunk that comes twice is
better than one that comes too late.
Source: BEP 3, which does the same for the last blocks of a file.
Read next: ``node.py``.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from p2pkit.protocols.streaming.buffer import indexes
from p2pkit.protocols.streaming.messages import WHOLE, Pull

if TYPE_CHECKING:
    from p2pkit.protocols.streaming.node import Relay


def ask_around(relay: Relay) -> None:
    """Ask one more neighbor for each late chunk: the one that has delivered last."""
    playback = relay.playback
    for segment in filter(playback.is_late, relay.buffer.since(playback.needed)):
        for index in indexes(WHOLE & ~segment.mask):
            pull = Pull(segment.number, index)
            holders = [x for x in relay.peers.values() if x.has(pull.number, index)]
            if others := [one for one in holders if pull not in one.pulled]:
                relay.pull(max(others, key=lambda one: one.gave_s), pull)
