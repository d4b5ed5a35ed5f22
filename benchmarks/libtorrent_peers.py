"""libtorrent's side of the benchmarks, with its timed loops.

`tests.support.libtorrent_process` runs these classes under a Python that has
libtorrent, 3.11 or later, so this file imports nothing of p2pkit.
"""

import queue
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

import libtorrent as lt

LIMIT_S = 30.0
POLL_S = 0.01
Get = tuple[int, str]
Answer = tuple[int, float, bytes | None]


class Dht:
    """libtorrent sessions, with the per-address limits disabled."""

    def __init__(self) -> None:
        self.hashes: dict[str, Any] = {}
        self.waiting: dict[tuple[int, str], list[Callable[[Any], None]]] = {}
        self.woken: queue.SimpleQueue[int] = queue.SimpleQueue()
        self.nodes: list[Any] = []

    def up(self, nodes: int) -> None:
        """Start `nodes` sessions on 127.0.0.1 and wait for stable routing tables."""
        for i in range(nodes):
            session = lt.session(self._settings(i))
            session.set_alert_notify(lambda i=i: self.woken.put(i))
            self.nodes.append(session)
        for i, session in enumerate(self.nodes):
            for other in {0, (i * 7 + 1) % nodes, (i * 13 + 3) % nodes} - {i}:
                session.add_dht_node(("127.0.0.1", 21000 + other))
        self._wait_for_tables()

    def _settings(self, i: int) -> dict[str, Any]:
        return {
            "listen_interfaces": f"127.0.0.1:{21000 + i}",
            "dht_bootstrap_nodes": "127.0.0.1:21000" if i else "",
            "enable_lsd": False,
            "enable_upnp": False,
            "enable_natpmp": False,
            "dht_restrict_routing_ips": False,
            "dht_restrict_search_ips": False,
            "dht_block_ratelimit": 1_000_000,
            "dht_upload_rate_limit": 100_000_000,
            "alert_mask": int(lt.alert.category_t.dht_notification),
        }

    def _wait_for_tables(self) -> None:
        sizes, last, quiet_since = {}, -1, time.monotonic()
        limit = time.monotonic() + LIMIT_S
        while time.monotonic() < min(limit, quiet_since + 6):
            for session in self.nodes:
                session.post_dht_stats()
            time.sleep(1)
            for i, session in enumerate(self.nodes):
                for alert in session.pop_alerts():
                    if isinstance(alert, lt.dht_stats_alert):
                        table = alert.routing_table
                        sizes[i] = sum(bucket["num_nodes"] for bucket in table)
            if sum(sizes.values()) > last * 1.02:
                last, quiet_since = sum(sizes.values()), time.monotonic()

    def put(self, node: int, value: bytes) -> str:
        """Store `value` from `node`; return its key."""
        done: queue.SimpleQueue[Any] = queue.SimpleQueue()
        key = self.nodes[node].dht_put_immutable_item(value)
        self.waiting[node, f"put {key}"] = [done.put]
        while done.empty():
            self._handle_alerts(self.woken.get(timeout=LIMIT_S))
        self.hashes[str(key)] = key
        return str(key)

    def _begin(self, node: int, key: str, done: Callable[[Any], None]) -> None:
        waiting = self.waiting.setdefault((node, f"get {key}"), [])
        waiting.append(done)
        if len(waiting) == 1:
            self.nodes[node].dht_get_immutable_item(self.hashes[key])

    def gets(self, work: Sequence[Get], in_flight: int) -> list[Answer]:
        """Do every get of `work`, `in_flight` at a time."""
        answers: list[Answer] = []
        for number, (node, key) in enumerate(work):
            while number - len(answers) >= in_flight:
                self._handle_alerts(self.woken.get(timeout=LIMIT_S))
            began = time.perf_counter()
            self._begin(
                node,
                key,
                lambda value, number=number, began=began: answers.append(
                    (number, time.perf_counter() - began, value)
                ),
            )
        while len(answers) < len(work):
            self._handle_alerts(self.woken.get(timeout=LIMIT_S))
        return answers

    def _handle_alerts(self, node: int) -> None:
        for alert in self.nodes[node].pop_alerts():
            if isinstance(alert, lt.dht_immutable_item_alert):
                for done in self.waiting.pop((node, f"get {alert.target}"), []):
                    done(alert.item)
            elif isinstance(alert, lt.dht_put_alert):
                for done in self.waiting.pop((node, f"put {alert.target}"), []):
                    done(None)


class Peer:
    """One BitTorrent peer without a DHT, which seeds or downloads one torrent."""

    def _start(self, torrent: str, folder: str, listen: str, flags: int = 0) -> None:
        off = ("dht", "lsd", "upnp", "natpmp", "outgoing_utp", "incoming_utp")
        self.session = lt.session(
            {
                "listen_interfaces": listen,
                "dht_bootstrap_nodes": "",
                **{f"enable_{feature}": False for feature in off},
            }
        )
        params = lt.add_torrent_params()
        params.ti = lt.torrent_info(lt.bdecode(Path(torrent).read_bytes()))
        params.save_path = folder
        params.flags |= flags
        self.handle = self.session.add_torrent(params)

    def seed(self, torrent: str, folder: str, listen: str) -> None:
        """Start seeding, without the initial hash check."""
        self._start(torrent, folder, listen, lt.torrent_flags.seed_mode)
        while self.handle.status().flags & lt.torrent_flags.paused:
            time.sleep(POLL_S)

    def download(
        self, torrent: str, folder: str, seeder: tuple[str, int]
    ) -> tuple[float, float]:
        """Download from one seeder, and shut down; return wall and CPU seconds."""
        began_s, began_cpu_s = time.perf_counter(), time.process_time()
        self._start(torrent, folder, "127.0.0.1:0")
        self.handle.connect_peer(seeder)
        while not self.handle.status().is_seeding:
            time.sleep(POLL_S)
        del self.handle, self.session  # waits until the file is written
        return time.perf_counter() - began_s, time.process_time() - began_cpu_s

    def wait_for_tracker(self) -> None:
        """Wait until a tracker has answered an announce."""
        while not self.handle.status().current_tracker:
            time.sleep(POLL_S)

    def uploaded_bytes(self) -> int:
        """Return how much of the content it has sent."""
        return int(self.handle.status().total_payload_upload)
