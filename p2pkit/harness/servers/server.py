"""The adapter that makes an external server a node: its command, and its client."""

import os
import subprocess
from collections.abc import Mapping, Sequence
from http.client import HTTPException
from pathlib import Path
from typing import Any, ClassVar

from p2pkit.cluster.processes.addresses import index_of
from p2pkit.core import Address, LocalProtocolError, NodeState, Operation, Protocol
from p2pkit.core.context import Context
from p2pkit.core.driver import CLUSTER_FOLDER
from p2pkit.harness.servers.interface import IP, PacketCodec, host_of, is_listening
from p2pkit.harness.servers.machine import Machine, environment, validated_argv
from p2pkit.harness.servers.trial import ServerTrial
from p2pkit.runtime.debuggers import undebugged_children


class Server(Protocol):
    """The base class of nodes that are external programs with their own sockets.

    A subclass defines `command`, and a public method for each operation. These methods
    are ordinary blocking client code. Each call runs in a thread inside the node's
    network namespace, so it reaches its own server during a partition. It raises
    `LocalProtocolError` if the operation definitely had no effect.

    Attributes
    ----------
    index : int
        The number of this node.
    host : str
        Its IP address.
    hosts : list of str
        The addresses of all nodes, in order; with a topology, of it and its neighbors.
    folder : Path
        The program's working directory. It survives a restart, but not a wipe.
    env : mapping of str to str
        Variables to add to the program's environment.
    errors : tuple of type
        Exceptions of the client that mean "outcome unknown". Any other exception is a
        bug in the adapter, and crashes the node.
    call_timeout_s, start_timeout_s : float
        The timeout of a call, and the time that the program has to become `ready`.

    Examples
    --------
    ::

        class Redis(Server):
            def command(self):
                return ["redis-server", "--protected-mode", "no"]

            def read(self):
                return self.run(["redis-cli", "get", "key"])
    """

    codec = PacketCodec()
    is_external = True
    _population = "p2pkit.harness.servers.population:ServerPopulation"
    _trial_class = ServerTrial
    _hooks = "command", "ready", "status"  # they get no button in the live view

    env: Mapping[str, object] = {}
    errors: ClassVar[tuple[type[Exception], ...]] = (
        OSError, HTTPException, subprocess.SubprocessError,
    )  # fmt: skip
    call_timeout_s: ClassVar[float] = 5.0
    start_timeout_s: ClassVar[float] = 30.0

    def __init__(self, ctx: Context, config: Any = None) -> None:
        if CLUSTER_FOLDER not in os.environ:
            reason = f"run {type(self).__name__} in a Cluster or a Trial"
            raise LocalProtocolError(reason)
        super().__init__(ctx, config)
        self.index = index_of(ctx.me.address)
        self.host = host_of(ctx.me.address)
        self.hosts = [self.host]
        self.folder = Path(os.environ[CLUSTER_FOLDER], f"n{self.index:02}")
        self._machine = Machine(self)

    def command(self) -> Sequence[str | int | Path]:
        """Return the program and its arguments; called before every start."""
        reason = f"define command() in {type(self).__name__}: what starts the program"
        raise NotImplementedError(reason)

    def ready(self) -> bool:
        """Return whether the program accepts calls; by default, whether it listens.

        It is called like a client method, repeatedly until it returns true.
        """
        return is_listening()

    def status(self) -> dict[str, Any] | None:
        """Return the program's state for `inspect`, such as ``{"role": "leader"}``.

        It is called like a client method, five times a second, unless it returns None.
        """
        return None

    @undebugged_children()
    def run(self, argv: Sequence[str | int | Path], stdin: str = "") -> str:
        """Run a command-line client beside the server, and return its output.

        Raises `subprocess.SubprocessError` if it fails or times out.
        """
        done = subprocess.run(
            validated_argv(argv, "run() takes"),
            input=stdin,
            capture_output=True,
            text=True,
            cwd=self.folder,
            env=environment(self),
            timeout=self.call_timeout_s,
        )
        if done.returncode:
            output = (done.stderr or done.stdout).strip()
            reason = f"{argv[0]} exited with status {done.returncode}: {output}"
            raise subprocess.SubprocessError(reason)
        return done.stdout

    def bootstrap(self, contacts: Sequence[Address]) -> Operation[Any]:
        """Start the program; the operation ends when the program is ready."""
        self.contacts = tuple(
            contact for contact in contacts if contact != self.ctx.me.address
        )
        nodes = sorted([self.ctx.me.address, *self.contacts], key=index_of)
        self.hosts = list(map(host_of, nodes))
        return self._machine.start()

    def receive(self, sender: Address, message: IP) -> None:
        """Deliver a packet to the program's namespace."""
        self._machine.interface.deliver(message.packet)

    def inspect(self) -> dict[str, Any]:
        """Return the program's address, folder, process id and latest `status`."""
        program = self._machine.program
        facts = {"host": self.host, "folder": str(self.folder)}
        return {**facts, "pid": program and program.pid, **self._machine.status}

    def restore(self, saved: bytes) -> None:
        """Keep the folder of the previous incarnation."""
        self._machine.keeps_disk = True

    def on_lifecycle(self, state: NodeState) -> None:
        """Pause, resume or kill the program and all its descendants."""
        self._machine.apply_state(state)
