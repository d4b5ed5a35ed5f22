"""One member among simulated peers, for the checks of sections 1 to 3."""

from collections.abc import Iterable
from dataclasses import replace
from typing import Any

import msgspec

from p2pkit.classroom.labs._deadlines import next_sent
from p2pkit.classroom.labs._runs import configured
from p2pkit.classroom.labs.check import GENERIC_TICKET, ROUNDING, Case
from p2pkit.classroom.labs.lab5_failure_detection import wire
from p2pkit.core import Address
from p2pkit.harness import OneNode, Said, seed_of
from p2pkit.harness.scenarios.comparison import Text
from p2pkit.harness.scenarios.mock_neighbors import Sent
from p2pkit.harness.scenarios.student_errors import CheckStopped

PROBER_DEPS = ("Prober",)
SWIM = ("Swim", "overrides", "Prober")
"""The names that each class depends on: a bug in any of them can fail its checks."""


FAKE_PEERS = 8
MAX_PROBES = 200  # random probes miss a member with probability 8 (7/8)^200, or 2e-11
HELPER_DRAWS = 48  # 2 independent draws of 7 never coincide with probability 6e-4
STEP_S = 0.05
STATES: tuple[wire.State, ...] = ("alive", "suspect", "dead")

MAX_LATE_PERIODS = 0.25
"""How late a step of a probe may come, as the handout states: it must end in time."""

LONG_PERIOD_S = 2.0  # with the default of 1 s, periods could be taken for seconds
SHORT_ACK_S = 0.05  # the default's share of a period is overdue, even for a poll
LATE_START_S = 10.0  # longer than the `silence_s` of every case


def with_visible_seed(case: Case, check_id: str) -> Case:
    """Give a hidden case the visible one's seed, and so the phase of its periods.

    How late a member that polls acts depends on the phase, which the course secret
    must therefore not draw. The checks of whole groups keep their hidden seeds.
    """
    seed = seed_of("lab5_failure_detection", check_id, GENERIC_TICKET)
    return replace(case, seed=seed) if case.hidden else case


def with_long_period(case: Case, **settings: float) -> Case:
    """Return a case in which the times are other multiples of the period."""
    return replace(case, given={**case.given, "period_s": LONG_PERIOD_S, **settings})


class Harness:
    """A test harness: one member, with seven or more simulated peers.

    `member` is the result of `Subject.protocol`; `case` gives settings and seed.
    The seed draws the phase of the periods, so deadlines count from a ping's own time.
    """

    def __init__(self, member: type[Any], case: Case) -> None:
        self.config = configured(wire.config_of(case), case)
        self.node = OneNode(member, self.config, FAKE_PEERS, case.seed)
        self.me: Address = self.node.ctx.me.address
        self.grace_s = MAX_LATE_PERIODS * self.config.period_s

    @property
    def down(self) -> list[Address]:
        """The peers that the member has declared dead, in order."""
        events = self.node.ctx.events
        down: list[Any] = [
            event.about for event in events if isinstance(event, wire.Down)
        ]
        for address in down:
            if not isinstance(address, tuple):
                reason = f"declare() takes the address of a member, not {address!r}"
                raise CheckStopped(reason).after(self.node.last_events())
        return down

    def names(self, peers: Iterable[Address]) -> Text:
        """Return the names of peers, for a report."""
        return Text(", ".join(map(self.node.name_of, peers)) or "no member")

    def wait_for_deaths(self, until_s: float) -> dict[Address, float]:
        """Advance the clock to `until_s`; return when each peer was declared dead."""
        while (left_s := until_s - self.node.ctx.now_s) > 0:
            self.node.wait(min(left_s, self.config.period_s) + ROUNDING)
        return {
            entry.value.about: entry.at_s
            for entry in self.node.ctx.log
            if isinstance(entry.value, wire.Down)
        }

    def probe(self) -> Said | None:
        """Wait for the next ping, and return it without piggybacked updates."""
        for _ in range(2 * round(self.config.period_s / STEP_S)):
            for packet in without_updates(self.node.wait(STEP_S)):
                if isinstance(packet.message, wire.Ping):
                    return packet
        return None

    def ack(self, ping: Said) -> Sent:
        """Answer a ping."""
        return self.node.hear(ping.to, wire.Ack(ping.message.tag))

    def wait_after(self, ping: Said, delay_s: float) -> Sent:
        """Advance the clock to `delay_s` after a ping; return what is sent."""
        left_s = ping.at_s + delay_s + ROUNDING - self.node.ctx.now_s
        return self.node.wait(max(0.0, left_s))

    def wait_for_helpers(self, ping: Said) -> Sent:
        """Wait until helpers are asked or overdue; return what is sent."""
        sent = self.wait_after(ping, self.config.ack_s + 2 * STEP_S)
        if not any(isinstance(packet.message, wire.PingReq) for packet in sent):
            sent += next_sent(self.node, wire.PingReq, self.grace_s - 2 * STEP_S)
        return without_updates(sent)

    def wait_for_failure(self, ping: Said) -> list[Address]:
        """Return who is dead when a probe ends; its target may follow a period later.

        A member that compares times once per period may miss one by a rounding error.
        """
        self.wait_after(ping, self.config.period_s + 3 * STEP_S)
        down = self.down
        if ping.to not in down:
            self.wait_after(ping, 2 * self.config.period_s)
            down += [peer for peer in self.down if peer == ping.to]
        return down

    def ack_to_helper(self, target: Address, tag: int) -> Sent:
        """Answer a ping that the member sent as a helper; return what it relays."""
        sent = self.node.hear(target, wire.Ack(tag))
        if not sent:
            sent += next_sent(self.node, wire.Ack, self.grace_s)
        return without_updates(sent)

    def answer_pings(self, seconds: float) -> list[Said]:
        """Advance the clock, and then answer the pings; return what was sent before."""
        sent = self.node.wait(seconds)
        for packet in sent:
            if isinstance(packet.message, wire.Ping):
                self.ack(packet)
        return sent


def updates_in(sent: list[Said]) -> list[wire.News]:
    return [news for packet in sent for news in getattr(packet.message, "news", ())]


def without_updates(sent: Sent) -> Sent:
    """Return the messages without their piggybacked membership updates."""
    return sent.holding(
        packet._replace(message=msgspec.structs.replace(packet.message, news=()))
        if hasattr(packet.message, "news")
        else packet
        for packet in sent
    )
