"""Probes: further calls after the end of a run, which show whether nodes still serve.

They follow the check of the properties, so they cannot overwrite the evidence of a
violation.
"""

from collections.abc import Callable, Collection, Iterable, Mapping
from functools import partial
from math import inf

from p2pkit.cluster import Cluster
from p2pkit.cluster.injection.schedule import ScheduleRunner, Step
from p2pkit.core import Rng
from p2pkit.harness.support.workload_types import Arguments, Client, draw_args
from p2pkit.harness.trials.clients import ClientPacing, ClosedLoopClient

# Minimum time that a system is given to recover, in virtual and in real time.
WAIT_S = 300.0
REAL_WAIT_S = 30.0

# The length of the first round of calls, and its growth: 100 rounds in `WAIT_S`.
FIRST_ROUND_S = 0.1
BACKOFF = 1.05

PLAIN_ROUNDS = 3
"""Rounds that call only the methods which have not succeeded yet."""

LONE_SHARE = 0.3
"""Share of the later rounds that make a single call, which no other can obstruct."""

Need = tuple[str, int | None]
"""A method that must succeed, and on which node; None for any."""


class Probes:
    """Continues a workload in rounds that grow longer.

    No two calls begin together: correct locks and transactions refuse both.
    """

    def __init__(
        self,
        cluster: Cluster,
        advance: Callable[[float], None],
        rng: Rng,
        calls: Mapping[str, Arguments],
    ) -> None:
        self.cluster = cluster
        self.advance = advance
        self._rng = rng
        self._calls = calls
        self._nodes = range(len(cluster.run.records))
        self._rounds = 0
        self._client: Client | None = None
        self._clients: dict[int, ClosedLoopClient] = {}
        self._continued: list[ClosedLoopClient] = []
        self._round_s = FIRST_ROUND_S
        self.client_errors: list[BaseException] = []

    def use_clients(
        self, client: Client, earlier: Iterable[ClosedLoopClient], patience_s: float
    ) -> None:
        """Let generator clients make the calls; the `earlier` ones go on."""
        self._client = client
        # A new client could not release what an earlier one holds, such as a lock.
        self._clients = {
            existing.node: existing for existing in earlier if not existing.has_ended
        }
        self._continued = list(self._clients.values())
        self._pace = ClientPacing(self._rate_hz, patience_s, lambda _: True)

    def failed_assertions(self) -> list[AssertionError]:
        """Return those of earlier clients; a new one may expect an unused system."""
        errors = (client.error for client in self._continued)
        return [error for error in errors if isinstance(error, AssertionError)]

    def can_call(self, verb: str) -> bool:
        """Return whether the workload may call a method, and not only the plan."""
        return self._client is not None or verb in self._calls

    def repeat(self, unmet: Callable[[], Collection[Need]]) -> None:
        """Make calls until `unmet` returns no need, or none was met for a long time."""
        now = self.cluster.now
        wait_s = max(WAIT_S, 8 * now()) if self.cluster.run.is_virtual else REAL_WAIT_S
        fewest = inf
        until_s = inf
        self._round_s = FIRST_ROUND_S
        while needs := list(unmet()):
            if len(needs) < fewest:
                fewest = len(needs)
                until_s = now() + wait_s
            if now() >= until_s:
                return
            if self._client is None:
                self._schedule(self._choose_calls(needs))
            else:
                self._run_clients(self._client)
            self.advance(self._round_s)
            self.client_errors += [x.error for x in self._clients.values() if x.error]
            self._rounds += 1
            self._round_s *= BACKOFF

    def _choose_calls(self, needs: list[Need]) -> list[tuple[str, int]]:
        """Return the method and the node of each call of a round."""
        calls = self._shuffled(needs)
        if self._rounds < PLAIN_ROUNDS:
            return calls
        if self._rng.random() < LONE_SHARE:
            return calls[:1]
        enabling = self._shuffled(self._enabling(needs))
        return [call for call in enabling if call not in calls] + calls

    def _enabling(self, needs: list[Need]) -> list[Need]:
        """Return other calls for a round, since ``pop`` may need a ``push`` first.

        One method on all nodes alternates with all methods on the nodes in need. So a
        lock is released by its holder and then taken by such a node.
        """
        verbs = sorted(self._calls)
        if self._rounds % 2:
            return [(self._rng.choice(verbs), None)]
        return [(verb, node) for _, node in needs for verb in verbs]

    def _shuffled(self, needs: list[Need]) -> list[tuple[str, int]]:
        """Return one call for each node that a need refers to, in random order."""
        wanted = set[tuple[str, int]]()
        for verb, node in needs:
            nodes = self._nodes if node is None else [node]
            wanted.update((verb, index) for index in nodes)
        return self._rng.sample(sorted(wanted), len(wanted))

    def _schedule(self, calls: list[tuple[str, int]]) -> None:
        """Spread calls over the first half of a round; the rest lets them finish."""
        run = self.cluster.run
        gap_s = self._round_s / 2 / len(calls)
        schedule = []
        for place, (verb, node) in enumerate(calls):
            args = draw_args(self._calls[verb], self._rng)
            step = Step(0.0, "call", (node, verb, *args))
            schedule.append((place * gap_s, partial(step.begin, run)))
        ScheduleRunner(run, schedule)

    def _rate_hz(self, _: float) -> float:
        return len(self._nodes) / self._round_s

    def _run_clients(self, client: Client) -> None:
        """Resume the clients, and give a new one to each node that has none."""
        for existing in self._clients.values():
            existing.resume(self._pace)
        for node in self._nodes:
            old = self._clients.get(node)
            # Only the run without faults shows whether a client can be repeated, and
            # on sockets there may be none.
            if old is None or (old.has_ended and self.cluster.run.is_virtual):
                new = ClosedLoopClient(
                    self._pace, self.cluster, node, client, self._rng
                )
                self._clients[node] = new
