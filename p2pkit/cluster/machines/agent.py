"""The agent: launches a cluster's host processes on one machine.

It connects to the controller with the cluster's keys, and forwards the controller's
commands to a local launcher. It opens no listening socket. Its hosts exit when its
connection or its process ends. Read first: ``fleet.py``, the controller's side.
"""

import sys
import time
from collections.abc import Callable
from contextlib import closing, suppress
from pathlib import Path
from typing import IO, Any

import msgspec
import zmq

from p2pkit.cluster.processes.launcher import Launcher, local_launcher
from p2pkit.cluster.processes.sockets import connect_dealer
from p2pkit.cluster.processes.wire import HostStartup
from p2pkit.core import ControlLost, SpawnFailed

_RELEASE = sys.modules["p2pkit"].__version__  # a subpackage must not import its parent
VERSIONS = f"p2pkit {_RELEASE} on Python 3.{sys.version_info.minor}"
"""Versions that must match on all machines, since classes are sent as bytecode."""

CONNECT_TIMEOUT_S = 20.0
"""Timeout for connecting to the controller."""

POLL_MS = 250
"""Interval at which the agent checks whether it should keep running."""

LOG_BYTES = 1 << 16
"""Maximum bytes of the hosts' log per message."""


def serve(
    handover: HostStartup,
    identity: bytes,
    ip: str,
    folder: Path,
    may_stay: Callable[[], bool],
) -> None:
    """Run the agent of a machine whose nodes listen at `ip`, until the cluster ends.

    Raises `ControlLost` if the controller cannot be reached, `SpawnFailed` if the
    supervisor ends.
    """
    # This machine's own packages first; the controller's folders may be mounted here.
    paths = list(dict.fromkeys(sys.path + handover.sys_path))
    launcher = local_launcher()
    log = folder / "hosts.log"
    log.touch()
    with (
        zmq.Context() as context,
        connect_dealer(context, handover, identity) as dealer,
        dealer.get_monitor_socket(zmq.EVENT_DISCONNECTED) as hung_up,
        log.open("rb") as written,
    ):
        agent = Agent(dealer, launcher, written)
        agent.send("hello", ip)
        if not dealer.poll(int(CONNECT_TIMEOUT_S * 1000)):
            reason = (
                f"no response from {handover.endpoint}: give the launcher a "
                'listen="HOST:PORT" of your machine that workers can reach'
            )
            raise ControlLost(reason)
        launcher.open(msgspec.structs.replace(handover, sys_path=paths), log)
        with closing(launcher):
            agent.run(lambda: may_stay() and not hung_up.poll(0))
        agent.send_log()


class Agent:
    """Executes the controller's commands, and reports host exits and log output."""

    def __init__(
        self, dealer: zmq.Socket[bytes], launcher: Launcher, log: IO[bytes]
    ) -> None:
        self._dealer = dealer
        self._launcher = launcher
        self._log = log
        self._is_over = False

    def run(self, may_stay: Callable[[], bool]) -> None:
        """Serve until the controller says to end, or `may_stay` returns false."""
        poller = zmq.Poller()
        poller.register(self._dealer, zmq.POLLIN)
        if (deaths := self._launcher.fileno()) is not None:
            poller.register(deaths, zmq.POLLIN)
        while not self._is_over and may_stay():
            ready = dict(poller.poll(POLL_MS))
            if self._dealer in ready:
                self._execute(msgspec.msgpack.decode(self._dealer.recv()))
            self.send_log()  # before an exit, which the log may explain
            if deaths is None or deaths in ready:
                self._report_exits()

    def send(self, *message: Any) -> None:
        """Send a message to the controller without blocking."""
        with suppress(zmq.Again):  # the controller has long declared us dead
            self._dealer.send(msgspec.msgpack.encode(message), zmq.NOBLOCK)

    def send_log(self) -> None:
        """Forward what the hosts have written to stderr."""
        if text := self._log.read(LOG_BYTES):
            self.send("log", text)

    def _execute(self, order: list[Any]) -> None:
        match order:
            case ["ping", sent_s]:
                self.send("pong", sent_s, time.time())
            case ["launch", host, generation]:
                self._launcher.launch([(host, generation)])
            case ["signal", host, name]:
                signaled = self._launcher.signal(host, name)
                signaled.add_done_callback(lambda _: self.send("signaled"))
            case ["end"]:
                self._is_over = True

    def _report_exits(self) -> None:
        deaths = self._launcher.deaths()
        if deaths is None:
            reason = "the supervisor process has ended"
            raise SpawnFailed(reason)
        for death in deaths:
            self.send("dead", *death)
