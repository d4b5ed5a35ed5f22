"""A lecture hall's Wi-Fi, which isolates its clients, made of network namespaces.

The lecturer's machine is a new user and network namespace with a bridge. The laptops
and their NAT routers are namespaces inside it, so the host's network is not touched.
"""

import asyncio
import socket
import subprocess
import threading
import time
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any

from tests.cluster.room.machine import Machine, until

LECTURER_HOST = "192.168.1.1"
PRIVATE_HOST = "10.0.2.15"  # of every laptop behind a NAT
ROOM_PORT = 7070
RELAY_PORT = 7071
PROBE_PORT = 7072

BRIDGE_MAC = "02:00:00:00:00:01"
"""A bridge otherwise changes its MAC as ports arrive, which outdates ARP caches."""

ROUND_TRIP_S = 0.040
"""Between a laptop and the lecturer; half of it in each direction."""

OUTER = ["unshare", "--user", "--map-root-user", "--net"]
NETEM = f"root netem delay {ROUND_TRIP_S / 2 * 1000:g}ms"
MASQUERADE = """
echo 1 > /proc/sys/net/ipv4/ip_forward
nft add table ip nat
nft 'add chain ip nat out { type nat hook postrouting priority 100; }'
nft add rule ip nat out oifname eth0 masquerade
"""
PORT = "ip link add br0 type bridge; ip link add v1 type veth peer name eth0"


def refusal_of(script: str) -> str:
    """Return why a script fails in a namespace of its own, or "" if it succeeds."""
    try:
        run_script(OUTER, script)
    except (AssertionError, OSError) as error:
        return str(error)
    return ""


def why_no_wifi() -> str:
    """Return what this system lacks for a `Wifi`, if anything."""
    isolate = "ip link set v1 master br0; bridge link set dev v1 isolated on"
    return refusal_of(f"nsenter --version; {PORT}; {isolate}; {MASQUERADE}")


def run_script(prefix: Sequence[str], script: str) -> None:
    done = subprocess.run(
        [*prefix, "sh", "-ec", script], capture_output=True, text=True
    )
    assert done.returncode == 0, f"{script}: {done.stderr}"


class Wifi:
    """The machines; `address` is where laptops reach a room that listens at `listen`.

    `hosts` has each laptop's address in the Wi-Fi, which may be that of its router.
    """

    listen = f"{LECTURER_HOST}:{ROOM_PORT}"

    def __init__(self, stack: ExitStack, folder: Path) -> None:
        self._stack = stack
        self._folder = folder
        self._has_netem = not refusal_of(f"{PORT}; tc qdisc add dev v1 {NETEM}")
        self.laptops: dict[str, Machine] = {}
        self.hosts: dict[str, str] = {}
        self.lecturer = stack.enter_context(Machine.start(OUTER, folder / "lecturer"))
        self._outer = self.lecturer.enter
        run_script(self._outer, f"ip link add br0 address {BRIDGE_MAC} type bridge")
        self._configure(self._outer, "br0", LECTURER_HOST)
        self.lecturer.run(answer_probes)
        self.address = self.listen
        if not self._has_netem:
            self._start("relay", self._outer).run(start_relay)
            self.address = f"{LECTURER_HOST}:{RELAY_PORT}"

    def add_laptop(self, name: str, *, is_behind_nat: bool) -> None:
        number = len(self.laptops) + 2
        new_namespace = [*self._outer, "unshare", "--net"]
        laptop = self.laptops[name] = self._start(name, new_namespace)
        client = laptop
        if is_behind_nat:
            client = self._start(f"router of {name}", new_namespace)
        self.hosts[name] = f"192.168.1.{number}"
        port = f"v{number}"
        self._connect(self._outer, port, client, self.hosts[name])
        run_script(self._outer, f"ip link set {port} master br0 up")
        run_script(self._outer, f"bridge link set dev {port} isolated on")
        if self._has_netem:
            run_script(self._outer, f"tc qdisc add dev {port} {NETEM}")
            run_script(client.enter, f"tc qdisc add dev eth0 {NETEM}")
        if is_behind_nat:
            self._connect(client.enter, "lan0", laptop, PRIVATE_HOST)
            self._configure(client.enter, "lan0", "10.0.2.2")
            run_script(client.enter, MASQUERADE)
            run_script(laptop.enter, "ip route add default via 10.0.2.2")
        laptop.run(answer_probes)
        self._wait_for_link(name)

    def set_link(self, name: str, state: str) -> None:
        """Set a laptop's port on the bridge ``up`` or ``down``."""
        number = self.hosts[name].rpartition(".")[2]
        run_script(self._outer, f"ip link set v{number} {state}")
        if state == "up":
            self._wait_for_link(name)

    def set_lecturers_link(self, state: str) -> None:
        """Set the lecturer's Wi-Fi ``up`` or ``down``."""
        run_script(self._outer, f"ip link set br0 {state}")

    def on_laptops(self, function: Callable[[str, Machine], Any]) -> list[Any]:
        """Call a function for all laptops at once, with the name and the machine."""
        with ThreadPoolExecutor(len(self.laptops)) as pool:
            return list(pool.map(function, self.laptops, self.laptops.values()))

    def _wait_for_link(self, name: str) -> None:
        until(lambda: self.laptops[name].run(probe, [LECTURER_HOST], 1.0))

    def _start(self, name: str, prefix: Sequence[str]) -> Machine:
        return self._stack.enter_context(Machine.start(prefix, self._folder / name))

    def _connect(
        self, enter: Sequence[str], port: str, machine: Machine, host: str
    ) -> None:
        inside = machine.enter
        link = f"ip link add {port} type veth peer name eth0 netns {machine.pid}"
        run_script(enter, link)
        self._configure(inside, "eth0", host)

    def _configure(self, enter: Sequence[str], device: str, host: str) -> None:
        address = f"ip address add {host}/24 dev {device}"
        run_script(enter, f"ip link set lo up; {address}; ip link set {device} up")


# The rest runs in a machine.


def start_relay() -> None:
    """Forward connections to the room with a delay, for a kernel without netem."""
    listener = socket.create_server((LECTURER_HOST, RELAY_PORT))

    async def serve() -> None:
        server = await asyncio.start_server(_relay, sock=listener)
        await server.serve_forever()

    threading.Thread(target=asyncio.run, args=[serve()], daemon=True).start()


async def _relay(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    room_reader, room_writer = await asyncio.open_connection(LECTURER_HOST, ROOM_PORT)
    await asyncio.gather(_delay(reader, room_writer), _delay(room_reader, writer))


async def _delay(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    chunks: asyncio.Queue[tuple[float, bytes]] = asyncio.Queue()

    async def read() -> None:
        with suppress(OSError):
            while data := await reader.read(1 << 16):
                chunks.put_nowait((time.monotonic() + ROUND_TRIP_S / 2, data))
        chunks.put_nowait((0.0, b""))

    reading = asyncio.create_task(read())
    while True:
        due_s, data = await chunks.get()
        await asyncio.sleep(due_s - time.monotonic())
        if not data or writer.is_closing():
            break
        writer.write(data)
    writer.close()
    await reading


def answer_probes() -> None:
    """Tell each host that connects which address it seems to have."""
    listener = socket.create_server(("", PROBE_PORT))

    def serve() -> None:
        while True:
            sock, (host, _) = listener.accept()
            with sock, suppress(OSError):
                sock.sendall(host.encode())

    threading.Thread(target=serve, daemon=True).start()


def probe(hosts: Iterable[str], timeout_s: float) -> dict[str, str]:
    """Return our address as each host sees it; leave out those that do not answer."""
    seen_as = {}

    def ask(host: str) -> None:
        address = host, PROBE_PORT
        with suppress(OSError), socket.create_connection(address, timeout_s) as sock:
            seen_as[host] = sock.recv(100).decode()

    with ThreadPoolExecutor() as pool:
        list(pool.map(ask, hosts))
    return seen_as
