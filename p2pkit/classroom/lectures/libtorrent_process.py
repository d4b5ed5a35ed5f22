"""Runs libtorrent for `TorrentClient` in another Python, so it imports no p2pkit.

A request is a line with the literal ``(number, operation, arguments)``. Its reply is
the number, a space and the literal ``(result, error)``. A request replaces the one
before it, whose caller has been interrupted or has timed out.
"""

import ast
import os
import signal
import sys
import threading
from typing import Any

LOOPBACK_SETTINGS = {
    "listen_interfaces": "127.0.0.1:0",
    "enable_lsd": False,
    "enable_upnp": False,
    "enable_natpmp": False,
    # Disable its Sybil limits: here all nodes run on one machine.
    "dht_restrict_routing_ips": False,
    "dht_restrict_search_ips": False,
    # By default it bans an address that sends 50 datagrams in 10 s, replies included.
    "dht_block_ratelimit": 1_000_000,
    # And it ignores queries while it has sent over 8 kB/s, its own queries included.
    "dht_upload_rate_limit": 100_000_000,
}

PARENT_CHECK_MS = 500
NO_ANSWER = 'no node answers there. Is the cluster running, without network="private"?'
NOT_STORED = "no node has stored it. It needs a running cluster, and under 1,000 bytes"


class DhtSession:
    """Starts an operation for each request, and replies when its alert arrives."""

    def __init__(self, bootstrap: str) -> None:
        kinds = libtorrent.alert.category_t
        mask = int(kinds.dht_notification | kinds.dht_operation_notification)
        settings = {"dht_bootstrap_nodes": bootstrap, "alert_mask": mask}
        self.session = libtorrent.session({**LOOPBACK_SETTINGS, **settings})
        self.lock = threading.Lock()
        self.number = 0  # joining is request 0
        self.awaited: tuple[str, Any] | None = ("join", None)

    def serve_requests(self) -> None:
        """Handle requests, and end the process when the parent closes the pipe."""
        for line in sys.stdin:
            with self.lock:
                try:
                    self.number, operation, arguments = ast.literal_eval(line)
                    self._start(operation, *arguments)
                except Exception as error:  # noqa: BLE001  # the parent raises it
                    self._reply(None, f"{type(error).__name__}: {error}")
        os._exit(0)

    def serve_alerts(self) -> None:
        """Handle the alerts that arrive within `PARENT_CHECK_MS`."""
        self.session.wait_for_alert(PARENT_CHECK_MS)
        with self.lock:
            for alert in self.session.pop_alerts():
                self._finish(alert)

    def _start(self, operation: str, subject: Any, port: int = 0) -> None:
        if operation == "put":
            self.awaited = operation, self.session.dht_put_immutable_item(subject)
            return
        key = libtorrent.sha1_hash(subject)
        self.awaited = operation, key
        if operation == "get":
            self.session.dht_get_immutable_item(key)
        elif operation == "get_peers":
            self.session.dht_get_peers(key)
        else:
            self.session.dht_announce(key, port, 0)
            self._reply(None)

    def _finish(self, alert: Any) -> None:
        match type(alert).__name__, self.awaited:
            case "dht_bootstrap_alert", ("join", _):  # also if nobody answered
                self.session.post_session_stats()
            case "session_stats_alert", ("join", _):
                error = "" if alert.values["dht.dht_messages_in"] else NO_ANSWER
                self._reply((libtorrent.__version__, self.session.listen_port()), error)
            case "dht_put_alert", ("put", key) if alert.target == key:
                self._reply(key.to_bytes(), "" if alert.num_success else NOT_STORED)
            case "dht_immutable_item_alert", ("get", key) if alert.target == key:
                self._reply(_item(alert))
            case "dht_get_peers_reply_alert", ("get_peers", key):
                if alert.info_hash == key:
                    self._reply(alert.peers())

    def _reply(self, result: Any, error: str = "") -> None:
        self.awaited = None
        sys.stdout.write(f"{self.number} {(result, error)!a}\n")
        sys.stdout.flush()


def _item(alert: Any) -> Any:
    try:
        is_wrapped = libtorrent.__version__.startswith("2.0")
        item = alert.item["value"] if is_wrapped else alert.item
    except RuntimeError:  # libtorrent 2.0 found none; 2.1 then has an empty one
        return None
    return None if item == b"" else item


if __name__ == "__main__":
    import libtorrent  # only here, so that every module of p2pkit can be imported

    # Ctrl-C and Jupyter's interrupt reach the whole process group.
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    parent = os.getppid()
    dht = DhtSession(sys.argv[1])
    threading.Thread(target=dht.serve_requests, daemon=True).start()
    while os.getppid() == parent:  # a fork of the parent may keep the pipe open
        dht.serve_alerts()
    os._exit(0)
