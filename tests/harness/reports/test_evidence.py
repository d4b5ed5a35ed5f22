"""The report of a failing run has enough detail to identify the cause."""

import re
from functools import partial
from html import unescape

import pytest

from p2pkit.core import Operation, Protocol
from p2pkit.harness import Aim, Case, Register, Step, Trial, linearizable
from p2pkit.harness.reports import evidence
from p2pkit.harness.reports.timeline import Timeline
from tests.harness import paxos, raft
from tests.harness.registers import Local

N00, N01, N02 = ((f"127.1.{node}.1", 6881) for node in range(3))

FIGURE_8 = Case(
    20,
    3,
    (
        Step(0.202069, "sever", (1,), 0.285615),
        Step(0.487685, "sever", (0,), 0.38589),
        Step(0.497259, "call", (1, "read")),
        Step(0.639989, "call", (0, "write", 163)),
        Step(0.873576, "sever", (1,), 0.189424),
    ),
    usual_s=0.01,
    ends_s=2.0,
)
LOST_VOTE = Case(
    1,
    3,
    (
        Step(1.919179, "sever", (0,), 0.258268),
        Step(2.177448, "sever", (1,), 0.297998),
        Step(2.223439, "kill", (1,), 0.0),
        Step(2.463975, "kill", (2,), 0.00983),
    ),
    usual_s=0.011,
    ends_s=3.0,
)
OLD_APPEND = Case(
    8,
    3,
    (
        Step(0.349225, "call", (1, "write", 246)),
        Step(1.156207, "kill", (1,), 2.371792),
        Step(1.653135, "call", (0, "write", 484)),
    ),
    usual_s=0.01,
    ends_s=4.0,
    odd=(
        (N01, N00, 6, (0.17465,), False),
        (N01, N02, 5, (0.104546,), False),
    ),
)


@pytest.fixture
def report(tmp_path):
    def text(trial, case):
        path = tmp_path / "report.html"
        evidence.save(trial, trial.play(case, watched=True), path, "again")
        html = re.sub(r"<script>.*", "", path.read_text("utf-8"), flags=re.S)
        return re.sub(r"\s+", " ", unescape(re.sub(r"<[^>]*>", " ", html)))

    return text


def assert_in_order(text, *parts):
    for part in parts:
        _, found, text = text.partition(part)
        assert found, part


def test_report_shows_old_term_entry_committed_then_replaced(report):
    text = report(raft.figure_8, FIGURE_8)

    assert_in_order(
        text,
        "assert first.event.entry == record.event.entry",
        "first.event.entry = (1, None)",
        "record.event.entry = (2, 163)",
        "role: leader",
        "Timeline",
        "emits Elected(term=4)",
        "commit: 0 → 1",
        "emits Applied(index=1, entry=(1, None))",
        "log[1]: (1, None) → (2, 163)",
        "Violation",
        "State at the violation",
        "> return self.is_replicated(index)",
    )
    assert "The overlay" not in text


def test_report_shows_state_lost_in_a_restart(report):
    assert_in_order(
        report(raft.forgets_vote, LOST_VOTE),
        "emits Elected(term=3)",
        "restarts; unchanged: term, log",
        "voted_for: n02 → None",
        "to n01: Vote(term=3, granted=True)",
        "emits Elected(term=3)",
    )


@pytest.mark.slow
def test_report_marks_a_delayed_message(report):
    assert_in_order(
        report(raft.truncates, OLD_APPEND),
        "n01 to n00, message 6 (Append, sent at 0.330 s): takes 0.175 s",
        "late: Append(term=1, prev_index=0",
        "late Append",
        "from n01 (late: sent at 0.330 s): Append(",
        "log[1]: (1, 246) → removed",
    )


def test_report_keeps_causal_order_of_simultaneous_events(report):
    pauses = Step(0.2369, "pause", (1,), 0.17), Step(0.4093, "pause", (2,), 0.1981)
    case = Case(138, 3, pauses, usual_s=0.01, ends_s=1.0)

    assert_in_order(
        report(raft.counts_old_votes, case),
        "Step 2 ends",
        "term: 2 → 3",
        "s): Vote(term=2, granted=True)",
        "role: 'candidate' → 'leader'",
        "emits Elected(term=3)",
    )


def test_watching_does_not_change_a_run_whose_invariant_inspects_nodes():
    def looks(cluster):
        return bool(cluster[0].inspect() and cluster.snapshot())

    trial = Trial(raft.Raft, {"read": None}, [], always=[looks], max_events_hz=200)
    case = Case(0, 3, (), ends_s=0.6)

    watched = trial.play(case, watched=True)

    assert watched.holds, watched
    assert watched.trace.digest() == trial.play(case).trace.digest()


def test_time_axis_skips_idle_time_and_ends_at_the_violation():
    played = raft.forgets_vote.play(LOST_VOTE, watched=True)

    x = evidence.draw(raft.forgets_vote, played).messages.diagram.x

    assert x(1.9) - x(0.5) < x(2.534) - x(2.432)
    assert x(2.534) < x(2.6) == x(3.0)


def test_report_decodes_json_messages_and_marks_a_duplicate(report):
    plan = [Aim("repeat", "promise", amount=0.3)]
    trial = Trial(paxos.Paxos, {"read": None}, [lambda _: False], plan=plan, rate_hz=1)

    text = report(trial, trial.play(1).case)

    assert re.search(r'duplicate: promise \{"type": "promise", "ballot": \[1, ', text)
    assert "promised[0]: 0 → 1" in text


def test_report_shows_the_values_in_a_failed_node_assertion(report):
    class Strict(raft.Raft):
        def count_vote(self, sender):
            assert len(self.votes) > self.term, "too few"

    text = report(Trial(Strict, {"read": None}, [], lasts_s=0.2), 0)

    assert_in_order(text, "in count_vote:", "self.votes = {n0", "self.term = 1")


def test_all_times_count_from_the_first_step_when_joining_takes_time(report):
    class Late(raft.Raft):
        def bootstrap(self, contacts):
            joined = Operation("bootstrap")
            self.ctx.after(50.0, lambda: joined.finish(None))
            return joined

        def read(self):
            return 7

    def never_called(cluster):
        assert not list(cluster.history)

    claims = [linearizable(Register(0))]
    trial = Trial(Late, {"read": None}, claims, always=[never_called], election_s=99)
    case = Case(0, 3, (Step(0.25, "call", (0, "read")),))

    text = report(trial, case)

    assert trial.play(case).began_s >= 50
    assert_in_order(text, "At 0.250 s", "0.250 to 0.250", "Timeline", "0.250 Violation")
    assert "50.250" not in text


def test_report_of_a_long_run_keeps_only_the_part_near_the_violation(tmp_path):
    claims, path = [linearizable(Register(-1))], tmp_path / "report.html"
    calls = [Step(n / 100, "call", (0, "write", n)) for n in range(300)]
    case = Case(0, 3, (*calls, Step(3.0, "call", (0, "read")), Step(3.5, "kill", (1,))))

    class Deaf(raft.Raft):
        def read(self):
            return -1

        def write(self, value):
            return None

    played = Trial(Deaf, raft.right.calls, claims).play(case, watched=True)
    evidence.write(played, path, "again", sections=[("<Totals>", "a < b")])

    text = path.read_text("utf-8")
    assert "write(299)" in text
    assert "write(150)" not in text + repr(played)
    assert "What happened before 2.000 s is left out" in text
    assert "<h2>&lt;Totals&gt;</h2>" in text


class Leased(Protocol):
    codec = raft.Raft.codec

    def __init__(self, ctx, config):
        super().__init__(ctx, config)
        self.until_s, self.seen = 0.5, set(range(100))

    def ask(self):
        self.ctx.send(self.contacts[0], raft.Vote(0, True))

    def forget(self):
        self.seen.remove(90)

    def receive(self, sender, message):
        self.until_s = self.ctx.now() + 2


def test_report_shows_the_changed_item_of_a_long_value(report):
    trial = Trial(Leased, {"forget": None}, [lambda _: False])

    text = report(trial, Case(0, 3, (Step(0.1, "call", (0, "forget")),)))

    assert "seen: … 9, 90, 91, … → … 9, 91, …" in text


def test_rarely_changing_deadline_is_not_hidden_as_noise():
    trial = Trial(Leased, {"ask": None}, [lambda _: False], nodes=2)
    played = trial.play(Case(0, 2, (Step(0.1, "call", (0, "ask")),)), watched=True)

    turns = Timeline(played, Leased.codec).turns

    assert [one.is_routine for one in turns if one.node == "n01"] == [False]


class Expires(Local):
    def __init__(self, ctx, config):
        super().__init__(ctx, config)
        ctx.after(0.25, self._reset)
        ctx.after(0.3, lambda: None)

    def write(self, value):
        self.value = value
        self.ctx.after(0.5, partial(self._reset))
        self.ctx.after(1.0, lambda: setattr(self, "value", -1))

    async def increment(self):
        await self.sleep(0.1)
        self.value += 1

    def _reset(self):
        self.value = 100 + self.value


def test_the_timeline_names_each_timer_with_an_effect_and_when_it_was_set():
    steps = Step(0.5, "call", (0, "write", 1)), Step(2.0, "call", (0, "increment"))
    played = Trial(Expires, {"read": None}, []).play(Case(0, 1, steps), watched=True)

    firsts = [turn.lines[0].text for turn in Timeline(played, None).turns]

    line = Expires.write.__code__.co_firstlineno + 3
    assert [one for one in firsts if one.startswith("timer")] == [
        "timer _reset (set before 0 s)",
        "timer _reset (set at 0.500 s)",
        f"timer lambda in write, line {line} (set at 0.500 s)",
        "timer of a sleep (set at 2.000 s)",
    ]


def test_the_lines_that_ran_are_the_users():
    class Waits(Local):
        async def write(self, value):
            await self.sleep(0.01)

    trial = Trial(Waits, {"write": lambda rng: 1}, [])
    source = evidence._executed_source(trial, trial.case(0))

    assert re.findall(r"def (\w+)", source) == ["write"]
