"""The commands of a host process whose nodes are external servers."""

import os
import socket
from functools import partial
from typing import Any

from p2pkit.cluster.backends.carrier import HONEST_KIND
from p2pkit.cluster.backends.external import NO_CLOCK_FAULT
from p2pkit.cluster.backends.socket_population import SocketPopulation
from p2pkit.core import ClusterError, Operation, Protocol
from p2pkit.harness.servers.machine import Machine
from p2pkit.harness.servers.server import Server


class ServerPopulation(SocketPopulation):
    """Runs client methods in threads, and gives programs time to shut down."""

    def do_add(self, seats: Any) -> Any:
        """Construct nodes, in a process that is set up for their clients."""
        server: type[Server] = self.kinds[HONEST_KIND].protocol_class
        # A client that sets no timeout must not block its thread forever.
        socket.setdefaulttimeout(server.call_timeout_s)
        for name in [
            variable for variable in os.environ if variable.lower().endswith("_proxy")
        ]:
            del os.environ[name]  # no proxy is reachable from a private network
        return super().do_add(seats)

    def do_call(self, name: str, verb: str, args: Any, kwargs: Any, *more: Any) -> Any:
        """Call a client method in a thread, or a base `Protocol` method directly."""
        machine = self._machine_of(name)
        if machine is None or hasattr(Protocol, verb):
            return super().do_call(name, verb, args, kwargs, *more)
        method = partial(getattr(self._protocol(name), verb), *args, **kwargs)
        return self._track(name, machine.call(verb, method))

    def do_stop(self, name: str) -> Any:
        """Send SIGTERM, and keep forwarding packets until the program has exited."""
        machine = self._machine_of(name)
        stop = super().do_stop
        if machine is None:
            return stop(name)
        stopped: Operation[bytes | None] = Operation("stop")
        exited = self._track(name, machine.stop())
        exited.then(lambda _: stopped.finish(stop(name)))
        return stopped

    def _machine_of(self, name: str) -> Machine | None:
        server = self._protocol(name)
        return server._machine if isinstance(server, Server) else None

    def do_clock_rate(self, name: str, pace: float) -> None:
        """Raise `ClusterError`: programs read the machine's clock."""
        raise ClusterError(NO_CLOCK_FAULT)
