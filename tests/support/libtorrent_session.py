"""The tests' libtorrent session, which `libtorrent_child` runs on Python 3.11 or later.

Methods take and return built-in values, and block until libtorrent has finished.
"""

import socket
import time
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import libtorrent as lt

ALERT_TIMEOUT_S = 20.0

FIELDS = (
    "authoritative", "info_hash", "item", "key", "num_success", "peers", "public_key",
    "routing_table", "seq", "target",
)  # fmt: skip
"""The alert attributes that are copied, where present."""

ENUMS = {
    "in_enc_policy": lt.enc_policy,
    "out_enc_policy": lt.enc_policy,
    "allowed_enc_level": lt.enc_level,
}
"""The settings whose values are given by name."""


def copy_alert(alert: Any) -> SimpleNamespace:
    """Copy an alert's fields, since the next ``pop_alerts`` invalidates it."""
    fields: dict[str, Any] = {"kind": type(alert).__name__}
    for name in FIELDS:
        value = getattr(alert, name, None)
        value = value() if callable(value) else value
        if hasattr(value, "to_bytes") and not isinstance(value, int):
            value = value.to_bytes()
        is_key = name in ("key", "public_key") and value is not None
        fields[name] = bytes(value) if is_key else value
    return SimpleNamespace(**fields)


class Session:
    """One session on loopback, with at most one torrent."""

    def __init__(self, bootstrap: str, settings: dict[str, Any]) -> None:
        kinds = lt.alert.category_t
        mask = kinds.dht_notification | kinds.dht_operation_notification
        mask |= kinds.status_notification | kinds.error_notification
        mask |= kinds.storage_notification
        for name in ENUMS.keys() & settings.keys():
            settings[name] = int(getattr(ENUMS[name], settings[name]))
        self.session = lt.session(
            {
                "listen_interfaces": "127.0.0.1:0",
                "dht_bootstrap_nodes": bootstrap,
                "enable_lsd": False,
                "enable_upnp": False,
                "enable_natpmp": False,
                "alert_mask": int(mask),
                **settings,
            }
        )
        self.alerts: list[SimpleNamespace] = []
        # A Python callback from libtorrent's thread could deadlock: it needs a Python
        # lock while we wait for one of libtorrent's.
        self.wakeup_reader, self.wakeup_writer = socket.socketpair()
        self.session.set_alert_fd(self.wakeup_writer.fileno())

    def alert(self, kind: str, **fields: Any) -> SimpleNamespace:
        """Wait for an alert with these fields, then remove and return it."""
        wanted = {"kind": kind, **fields}
        deadline = time.monotonic() + ALERT_TIMEOUT_S
        while (left_s := deadline - time.monotonic()) > 0:
            self.alerts += map(copy_alert, self.session.pop_alerts())
            for alert in self.alerts:
                if wanted.items() <= vars(alert).items():
                    self.alerts.remove(alert)
                    return alert
            self.wakeup_reader.settimeout(left_s)
            try:
                self.wakeup_reader.recv(1 << 10)
            except TimeoutError:
                break
        others = sorted({alert.kind for alert in self.alerts})
        raise TimeoutError(f"no {wanted} in {ALERT_TIMEOUT_S:g} s, only {others}")

    def listen_port(self) -> int:
        return self.session.listen_port()

    def wait_until_joined(self) -> None:
        self.alert("dht_bootstrap_alert")

    def table_size(self) -> int:
        self.session.post_dht_stats()
        buckets = self.alert("dht_stats_alert").routing_table
        return sum(bucket["num_nodes"] for bucket in buckets)

    def get(self, key: bytes) -> Any:
        self.session.dht_get_immutable_item(lt.sha1_hash(key))
        return self.alert("dht_immutable_item_alert", target=key).item

    def put(self, value: Any) -> tuple[bytes, int]:
        key = self.session.dht_put_immutable_item(value).to_bytes()
        return key, self.alert("dht_put_alert", target=key).num_success

    def get_mutable(self, public: bytes, salt: bytes) -> SimpleNamespace:
        self.session.dht_get_mutable_item(public, salt)
        return self.alert("dht_mutable_item_alert", key=public, authoritative=True)

    def put_mutable(
        self, expanded_secret: bytes, public: bytes, value: bytes, salt: bytes
    ) -> SimpleNamespace:
        self.session.dht_put_mutable_item(expanded_secret, public, value, salt)
        return self.alert("dht_put_alert", public_key=public)

    def get_peers(self, infohash: bytes) -> list[tuple[str, int]]:
        self.session.dht_get_peers(lt.sha1_hash(infohash))
        return list(self.alert("dht_get_peers_reply_alert", info_hash=infohash).peers)

    def announce(self, infohash: bytes, port: int) -> None:
        self.session.dht_announce(lt.sha1_hash(infohash), port, 0)

    def add_torrent(self, source: bytes | str, folder: str) -> None:
        if isinstance(source, str):
            params = lt.parse_magnet_uri(source)
        else:
            params = lt.add_torrent_params()
            params.ti = lt.torrent_info(lt.bdecode(source))
        params.save_path = folder
        self.torrent = self.session.add_torrent(params)

    def connect_peer(self, host: str, port: int) -> None:
        self.torrent.connect_peer((host, port))

    def is_seeding(self) -> bool:
        return self.torrent.status().is_seeding

    def wait_until_written(self) -> None:
        self.alert("torrent_finished_alert")
        self.torrent.flush_cache()
        self.alert("cache_flushed_alert")

    def create_torrent(self, folder: str) -> bytes:
        torrent = lt.create_torrent(lt.list_files(folder))
        lt.set_piece_hashes(torrent, str(Path(folder).parent))
        return lt.bencode(torrent.generate())

    def parse_torrent(self, torrent: bytes) -> SimpleNamespace:
        info = lt.torrent_info(lt.bdecode(torrent))
        return SimpleNamespace(
            info_hash=info.info_hash().to_bytes(),
            name=info.name(),
            num_pieces=info.num_pieces(),
            total_size=info.total_size(),
        )
