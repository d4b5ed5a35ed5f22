"""The state kept for each connected peer.

Source: BEP 3, "peer protocol": the choked and interested flags control requests.
Read next: ``picking.py`` and ``choking.py``, which use this state.
"""

from typing import Any

from p2pkit.core import Address, Recent
from p2pkit.systems.bittorrent.protocol.messages import Request

NEVER_S = float("-inf")


class Neighbor:
    """A connected peer of the same torrent.

    Attributes
    ----------
    stream : Address
        The driver's handle for the connection.
    peer_id : bytes
        The id from its handshake.
    is_outbound : bool
        Whether we opened the connection.
    address : Address or None
        Its listening address, once known.
    am_choking, am_interested, peer_choking, peer_interested : bool
        The four flags of BEP 3, which control who may send requests.
    pieces : int
        A bitmask of the pieces that it has.
    outstanding : dict of Request to float
        Our outstanding requests to it, and when each was sent.
    queued : dict of Request to None
        Its requests that we have not served yet.
    depth : int
        The number of requests that we keep outstanding with it.
    received, last_received : int
        Bytes received from it in this round and in the previous one.
    last_block_s, unchoked_s : float
        When it last sent a block, and when we last unchoked it.
    """

    def __init__(self, stream: Address, peer_id: bytes, *, is_called: bool) -> None:
        self.stream = stream
        self.peer_id = peer_id
        self.is_outbound = is_called
        self.address = stream if is_called else None
        self.am_choking = self.peer_choking = True
        self.am_interested = self.peer_interested = False
        self.is_fast = False  # supports the fast extension (BEP 6)
        self.extension_ids: dict[str, int] = {}  # its extension ids, by name
        self.pieces = 0
        self.suggested: list[int] = []  # pieces that it suggested to us
        self.offered: dict[int, None] = {}  # pieces that we suggested
        self.outstanding: dict[Request, float] = {}
        self.queued: dict[Request, int] = {}  # with the cause of each
        self.depth = 4
        self.max_requests = 100
        self.received = self.last_received = 0
        self.last_block_s = 0.0
        self.unchoked_s = NEVER_S
        self.silent_rounds = 0
        self.pex_sent = Recent[Address, None](500)  # addresses already sent to it
        # Messages received before we had the metadata
        self.early_messages: list[Any] = []
