"""The agent: launches a cluster's host processes on one machine.

It dials the controller with the cluster's keys, and passes its orders on to the
launcher that a cluster on one machine has. It listens nowhere. When its connection
ends, or its own process, so do its hosts. Read first: ``fleet.py``, the other end.
"""

from __future__ import annotations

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
from p2pkit.cluster.processes.wire import Handover
from p2pkit.core import ControlLost, SpawnFailed

_RELEASE = sys.modules["p2pkit"].__version__  # no room imports the package above it
VERSIONS = f"p2pkit {_RELEASE} on Python 3.{sys.version_info.minor}"
"""What all machines must share: classes travel as byte code."""

DIAL_S = 20.0
"""How long an agent tries to reach its controller."""

LOOK_MS = 250
"""How often it asks whether it may stay."""

LOG_BYTES = 1 << 16
"""How much of the hosts' log goes into one message."""


def serve(
    handover: Handover,
    identity: bytes,
    ip: str,
    folder: Path,
    may_stay: Callable[[], bool],
) -> None:
    """Be the agent of a machine whose nodes listen at `ip`, until the cluster ends.

    Raises `ControlLost` if the controller cannot be reached, `SpawnFailed` if the
    supervisor ends.
    """
    # This machine's own packages first; the controller's folders may be mounted here.
    paths = list(dict.fromkeys(sys.path + handover.sys_path))
    launcher, log = local_launcher(), folder / "hosts.log"
    log.touch()
    with (
        zmq.Context() as context,
        connect_dealer(context, handover, identity) as dealer,
        dealer.get_monitor_socket(zmq.EVENT_DISCONNECTED) as hung_up,
        log.open("rb") as written,
    ):
        agent = Agent(dealer, launcher, written)
        agent.tell("hello", ip)
        if not dealer.poll(int(DIAL_S * 1000)):
            reason = (
                f"no response from {handover.endpoint}: give the launcher a "
                'listen="HOST:PORT" of your machine that workers can reach'
            )
            raise ControlLost(reason)
        launcher.open(msgspec.structs.replace(handover, sys_path=paths), log)
        with closing(launcher):
            agent.run(lambda: may_stay() and not hung_up.poll(0))
        agent.tell_log()


class Agent:
    """Obeys orders, and tells of hosts that end and of what they log."""

    def __init__(
        self, dealer: zmq.Socket[bytes], launcher: Launcher, log: IO[bytes]
    ) -> None:
        self._dealer, self._launcher, self._log = dealer, launcher, log
        self._is_over = False

    def run(self, may_stay: Callable[[], bool]) -> None:
        """Serve until told to end, or for as long as it may."""
        poller = zmq.Poller()
        poller.register(self._dealer, zmq.POLLIN)
        if (deaths := self._launcher.fileno()) is not None:
            poller.register(deaths, zmq.POLLIN)
        while not self._is_over and may_stay():
            ready = dict(poller.poll(LOOK_MS))
            if self._dealer in ready:
                self._obey(msgspec.msgpack.decode(self._dealer.recv()))
            self.tell_log()  # before a death, whose reason may stand in it
            if deaths is None or deaths in ready:
                self._tell_deaths()

    def tell(self, *message: Any) -> None:
        """Send the controller a message, without ever waiting for it."""
        with suppress(zmq.Again):  # it has long taken us for dead
            self._dealer.send(msgspec.msgpack.encode(message), zmq.NOBLOCK)

    def tell_log(self) -> None:
        """Pass on what hosts have written to stderr."""
        if text := self._log.read(LOG_BYTES):
            self.tell("log", text)

    def _obey(self, order: list[Any]) -> None:
        match order:
            case ["ping", sent_s]:
                self.tell("pong", sent_s, time.time())
            case ["launch", host, generation]:
                self._launcher.launch([(host, generation)])
            case ["signal", host, name]:
                signaled = self._launcher.signal(host, name)
                signaled.add_done_callback(lambda _: self.tell("signaled"))
            case ["end"]:
                self._is_over = True

    def _tell_deaths(self) -> None:
        deaths = self._launcher.deaths()
        if deaths is None:
            reason = "the supervisor process has ended"
            raise SpawnFailed(reason)
        for death in deaths:
            self.tell("dead", *death)
