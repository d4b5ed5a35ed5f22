"""Live streaming: viewers forward video to each other under a playback deadline.

Read ``buffer`` (signed segments and their chunks) and ``playback`` (deadlines and
stalls), then the two strategies: ``mesh`` pulls and ``trees`` pushes. ``source`` feeds
either one, ``endgame`` recovers late chunks, and ``node`` runs them on a HyParView
overlay. ``hls`` has the playlists, ``messages`` the wire format.
"""

from p2pkit.systems.streaming.protocol.messages import StreamConfig
from p2pkit.systems.streaming.protocol.node import ChunkRefused, Published, Stream
from p2pkit.systems.streaming.protocol.playback import Buffered, Skipped, Stalled

__all__ = [
    "Buffered", "ChunkRefused", "Published", "Skipped", "Stalled", "Stream",
    "StreamConfig",
]  # fmt: skip
