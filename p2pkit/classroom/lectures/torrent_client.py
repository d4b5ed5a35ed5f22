"""A blocking wrapper of libtorrent, a third-party BitTorrent client, for notebooks.

It speaks the Mainline DHT, as our Kademlia does, so it joins a cluster as it would the
public DHT. It listens on loopback and knows only the peers that it is given.
"""

from collections.abc import Callable
from typing import Any

from p2pkit.core import Address, Id, LabError, format_address
from p2pkit.core.errors import Closing
from p2pkit.observe.graph import install_line

TIMEOUT_S = 20.0
"""Timeout for any operation of the client."""

LOOPBACK_SETTINGS = {
    "listen_interfaces": "127.0.0.1:0",
    "enable_lsd": False,
    "enable_upnp": False,
    "enable_natpmp": False,
    # Disable its Sybil limits: here all nodes run on one machine.
    "dht_restrict_routing_ips": False,
    "dht_restrict_search_ips": False,
}

# Its limit of 5 datagrams a second is per IP address, and on Windows and macOS a whole
# cluster has the client's own address. There the limit allows for 32 nodes.
_SHARED_HOST_SETTINGS = {"dht_block_ratelimit": 32 * 5}


class TorrentClient(Closing):
    """A libtorrent session that joins the DHT on construction and leaves on `close`.

    Parameters
    ----------
    bootstrap : Address
        A node to join through, such as ``cluster.addresses[0]``.

    Raises
    ------
    LabError
        If libtorrent is not installed, or no node answers at that address.
    """

    def __init__(self, bootstrap: Address) -> None:
        try:
            import libtorrent
        except ImportError as error:  # also if a shared library is missing
            reason = (
                f"libtorrent is not installed or does not load ({error}), so this step "
                f"is skipped. On platforms that have it: {install_line('clients')}"
            )
            raise LabError(reason) from None
        self._lt: Any = libtorrent
        kinds = libtorrent.alert.category_t
        mask = int(kinds.dht_notification | kinds.dht_operation_notification)
        where = format_address(bootstrap)
        known = {"dht_bootstrap_nodes": where, "alert_mask": mask}
        if bootstrap[0] == "127.0.0.1":
            known |= _SHARED_HOST_SETTINGS
        self._session: Any = self._lt.session({**LOOPBACK_SETTINGS, **known})
        self._wait(libtorrent.dht_bootstrap_alert, f"join through {where}")

    @property
    def version(self) -> str:
        """The libtorrent version, such as ``2.0.11``."""
        return str(self._lt.__version__)

    @property
    def address(self) -> Address:
        """The address that the client listens on."""
        return "127.0.0.1", int(self._session.listen_port())

    def put(self, value: bytes) -> Id:
        """Store an immutable item, and return its key."""
        key = self._session.dht_put_immutable_item(value)
        self._wait(self._lt.dht_put_alert, "put", lambda alert: alert.target == key)
        return Id.parse(key.to_bytes())

    def get(self, key: Id) -> Any:
        """Return the immutable item stored under `key`; None if it finds none."""
        wanted = self._hash(key)
        self._session.dht_get_immutable_item(wanted)
        kind = self._lt.dht_immutable_item_alert
        alert = self._wait(kind, "get", lambda alert: alert.target == wanted)
        try:
            item = alert.item["value"] if self.version.startswith("2.0") else alert.item
        except RuntimeError:  # libtorrent 2.0 found none; 2.1 then has an empty one
            return None
        return None if item == b"" else item

    def announce(self, infohash: Id, port: int) -> None:
        """Start announcing a torrent at `port`; completion is not reported."""
        self._session.dht_announce(self._hash(infohash), port, 0)

    def get_peers(self, infohash: Id) -> list[Address]:
        """Return the first peers that the client's DHT lookup finds for a torrent."""
        wanted = self._hash(infohash)
        self._session.dht_get_peers(wanted)
        kind = self._lt.dht_get_peers_reply_alert
        reply = self._wait(kind, "get_peers", lambda alert: alert.info_hash == wanted)
        return list(reply.peers())

    def close(self) -> None:
        """Leave the DHT; the session shuts down in the background."""
        if self._session is not None:
            self._session.pause()
        self._session = None

    def __repr__(self) -> str:
        return f"<TorrentClient: libtorrent {self.version}>"

    def _hash(self, key: Id) -> Any:
        return self._lt.sha1_hash(Id.parse(key).to_bytes(20, "big"))

    def _wait(
        self, kind: type[Any], what: str, fits: Callable[[Any], bool] = lambda _: True
    ) -> Any:
        """Return the next matching alert; raise if no alert arrives in `TIMEOUT_S`."""
        while self._session.wait_for_alert(int(TIMEOUT_S * 1000)) is not None:
            for alert in self._session.pop_alerts():
                if isinstance(alert, kind) and fits(alert):
                    return alert
        reason = (
            f"libtorrent did not {what} within {TIMEOUT_S:g} s: is a cluster running, "
            "and is the address that of one of its nodes?"
        )
        raise LabError(reason)
