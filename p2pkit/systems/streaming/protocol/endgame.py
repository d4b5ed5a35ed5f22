"""Endgame mode: near a deadline, request the missing chunks from several neighbors.

What it shows: mesh and trees expect each chunk from one neighbor, and take seconds to
time that one out: its buffer maps may still arrive while our request is stuck. Two such
timeouts exceed a segment's deadline. So near the deadline a duplicate chunk is better
than a late one.
Source: BEP 3, which does the same for the last blocks of a file.
Read next: ``node.py``.
"""

from typing import TYPE_CHECKING

from p2pkit.systems.streaming.protocol.buffer import chunk_indices
from p2pkit.systems.streaming.protocol.messages import FULL_MASK, Pull

if TYPE_CHECKING:
    from p2pkit.systems.streaming.protocol.node import Relay


def request_late_chunks(relay: Relay) -> None:
    """Request each late chunk from one more peer, preferring recent senders."""
    playback = relay.playback
    for segment in filter(playback.is_late, relay.buffer.since(playback.playhead)):
        for index in chunk_indices(FULL_MASK & ~segment.mask):
            pull = Pull(segment.number, index)
            holders = [
                peer for peer in relay.peers.values() if peer.has(pull.number, index)
            ]
            if others := [holder for holder in holders if pull not in holder.pulled]:
                relay.pull(max(others, key=lambda holder: holder.received_s), pull)
