"""Live streaming: viewers pass a show on to each other, under a deadline.

Read ``buffer`` (signed segments and their chunks), ``playback`` (deadlines and stalls),
then the two ways to compare: ``mesh`` pulls, ``trees`` push. ``source`` starts either,
``endgame`` saves what is late, ``node`` puts it on a HyParView overlay, ``hls`` has the
playlists, ``messages`` the wire.
"""

from p2pkit.protocols.streaming.messages import StreamConfig
from p2pkit.protocols.streaming.node import ChunkRefused, Published, Stream
from p2pkit.protocols.streaming.playback import Buffered, Skipped, Stalled

__all__ = [
    "Buffered",
    "ChunkRefused",
    "Published",
    "Skipped",
    "Stalled",
    "Stream",
    "StreamConfig",
]
