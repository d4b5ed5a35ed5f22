"""Commands from the controller to the hosts of a run, with their timeouts."""

import logging
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import suppress
from typing import Any

from p2pkit.cluster.backends.carrier import HostRunner
from p2pkit.cluster.control.explanations import ErrorExplainer
from p2pkit.cluster.control.members import NodeRecord
from p2pkit.core import ClusterError, RequestTimeout

OnError = Callable[[Exception], None]

COMMAND_TIMEOUT_S = 30.0
"""Timeout of a command that does not wait for a peer."""

STUCK_GRACE_S = COMMAND_TIMEOUT_S
"""How long a stuck node may take before its state is given up: it may only be slow."""

FLUSH_TIMEOUT_S = 0.1
"""How long an error waits for the output of a host that is busy."""


def timeout_error(carrier: HostRunner, what: str, advice: str) -> RequestTimeout:
    """Return the error for a late `what`; a blocked host replaces the usual advice."""
    return RequestTimeout(f"{what}: {carrier.why_blocked() or advice}")


class Hosts:
    """Sends commands to hosts, any of which may be paused or may have exited.

    `records` is the run's own list, which grows. `on_error` sees each `ClusterError`
    that `result` raises for a host, before `explainer` adds its cause.
    """

    def __init__(
        self,
        carrier: HostRunner,
        records: list[NodeRecord],
        on_error: OnError,
        explainer: ErrorExplainer,
    ) -> None:
        self.carrier = carrier
        self.records = records
        self._explainer = explainer
        self._on_error = on_error
        self._flushes: dict[int, Future[Any]] = {}  # the latest of each host

    def paused(self) -> set[int]:
        """Return the hosts whose processes are paused and so cannot reply."""
        nodes = self.records if self.carrier.has_process_per_node else ()
        return {node.host for node in nodes if node.paused_snapshot is not None}

    def responsive(self) -> list[int]:
        """Return the hosts that are neither paused nor exited."""
        paused = self.paused()
        hosts = range(self.carrier.hosts)
        return [
            host for host in hosts if host not in paused and self.carrier.is_up(host)
        ]

    def flush_output(self) -> None:
        """Wait briefly for what the hosts have printed but not yet delivered."""
        busy = {host for host, reply in self._flushes.items() if not reply.done()}
        hosts = [host for host in self.responsive() if host not in busy]
        with suppress(ClusterError):  # it is closed, or the caller must not block
            replies = {host: self.carrier.begin(host, "output") for host in hosts}
            self._flushes |= replies
            self.carrier.wait(replies.values(), FLUSH_TIMEOUT_S)

    def stays_stuck(self, nodes: list[NodeRecord]) -> bool:
        """Return whether one of the nodes blocks its host beyond a grace period."""
        stuck = self.carrier.stuck_nodes()
        hosts = {node.name: node.host for node in nodes if node.name in stuck}
        if not hosts:
            return False
        logging.getLogger("p2pkit").warning(
            "waiting up to %g s for the code of %s to return, so that no state is lost",
            STUCK_GRACE_S,
            ", ".join(hosts),
        )
        replies = [self.carrier.begin(host, "flush") for host in hosts.values()]
        return not self.carrier.wait(replies, STUCK_GRACE_S)

    def request(
        self, host: int, command: str, *args: Any, timeout_s: float = COMMAND_TIMEOUT_S
    ) -> Any:
        """Return one host's reply; after `RequestTimeout` the command may still run."""
        return self.result(self.carrier.begin(host, command, *args), command, timeout_s)

    def request_node(self, node: NodeRecord, command: str, argument: Any) -> Any:
        """Return the reply of a node's host; None if it has exited or is paused."""
        if node.paused_snapshot is not None or not self.carrier.is_up(node.host):
            return None
        return self.request(node.host, command, argument)

    def request_each(
        self, command: str, args: dict[int, Any], timeout_s: float = COMMAND_TIMEOUT_S
    ) -> dict[int, Any]:
        """Send a command to hosts, each with its argument; return replies by host."""
        futures = {host: self.carrier.begin(host, command, args[host]) for host in args}
        if not self.carrier.wait(futures.values(), timeout_s):
            late = [str(host) for host, future in futures.items() if not future.done()]
            hosts = ", ".join(late)
            what = f"{command} has not ended after {timeout_s:g} s on host {hosts}"
            advice = "allow more with timeout_s, or use fewer nodes"
            raise timeout_error(self.carrier, what, advice)
        return {host: future.result() for host, future in futures.items()}

    def request_all(self, command: str, *args: Any) -> list[Any]:
        """Return the replies of all hosts, except those paused or exited."""
        futures = [
            self.carrier.begin(host, command, *args) for host in self.responsive()
        ]
        self._require_replies(futures)
        replies = (
            future
            for future in futures
            if not isinstance(future.exception(), ClusterError)
        )
        return [reply.result() for reply in replies]

    def broadcast(self, command: str, *args: Any) -> list[Future[Any]]:
        """Send a command to every host; return the futures of those not paused.

        A paused process runs the command first when it resumes.
        """
        hosts = [host for host in range(self.carrier.hosts) if self.carrier.is_up(host)]
        paused = self.paused()
        futures = {host: self.carrier.begin(host, command, *args) for host in hosts}
        return [future for host, future in futures.items() if host not in paused]

    def wait_for(self, futures: list[Future[Any]]) -> None:
        """Wait for the futures of a `broadcast`; raise the first error."""
        self._require_replies(futures)
        for future in futures:
            future.result()

    def _require_replies(self, futures: list[Future[Any]]) -> None:
        if not self.carrier.wait(futures, COMMAND_TIMEOUT_S):
            late = sum(not future.done() for future in futures)
            what = f"{late} host processes do not answer"
            advice = (
                "a protocol that never returns from a call blocks its process; "
                "close the cluster"
            )
            raise timeout_error(self.carrier, what, advice)

    def result(self, future: Future[Any], what: str, timeout_s: float) -> Any:
        """Wait for a future and return its result."""
        with self._explainer:
            if not self.carrier.wait([future], timeout_s):
                late = f"{what} has not ended after {timeout_s:g} s"
                advice = (
                    "allow more with timeout_s, or check the trace for the peer it is "
                    "waiting for"
                )
                raise timeout_error(self.carrier, late, advice)
            try:
                return future.result()
            except ClusterError as error:
                self._on_error(error)
                raise
