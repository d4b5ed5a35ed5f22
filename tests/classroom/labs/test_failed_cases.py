"""A failed check lists and replays the case that failed, with the student's lines."""

from typing import Any

import pytest

from p2pkit import watch
from p2pkit.classroom.lab_files import export
from p2pkit.classroom.lab_files.release import run_in_process
from p2pkit.classroom.lab_files.verify import (
    CellEdit,
    WrongAnswer,
    apply_wrong_answer,
)
from p2pkit.classroom.labs import LabSession, find
from p2pkit.classroom.labs.check_report import CheckReport
from p2pkit.classroom.labs.evidence import seen_in, with_evidence
from p2pkit.classroom.labs.lab0_wire import Config, Ping, wire
from p2pkit.classroom.labs.lab2_search import who_was_asked
from p2pkit.core import LabError
from p2pkit.harness import Finding, LocalSubject, OneNode, Verdict
from p2pkit.harness.scenarios.playback import Playback
from p2pkit.view.code.story import Narrator
from tests.classroom.labs.solutions import COURSE

NO_FIND_VALUE = (
    "kademlia",
    "value = await self.find_value(key)",
    "await self.lookup(key)",
)


def edited(slug: str, cell: str, old: str, new: str) -> LabSession:
    wrong = WrongAnswer("", {}, (CellEdit(cell, new, old),))
    pieces = export(apply_wrong_answer(COURSE.source(slug), wrong))
    names: dict[str, Any] = {"__name__": "__lab__"}
    assert (
        run_in_process([x for x in pieces if "answer" not in x.grade_id], names) == []
    )
    return LabSession(find(slug), names)


def steps_of(playback: Playback) -> list[tuple[str, str, str]]:
    """Return the cause, the lines and the effects of each step, as text."""
    narrator = Narrator(playback._code_run())
    rows = narrator.listing.rows
    return [
        (
            step["text"],
            "\n".join(rows[one].text for one in step["ran"]),
            "\n".join(text for _, text, _ in step["effects"]),
        )
        for step in map(narrator.step, narrator.run.tracer.steps)
    ]


def test_if_only_get_fails_the_verdict_and_the_replay_are_of_the_get() -> None:
    lab = edited("lab4_kademlia", *NO_FIND_VALUE)

    events = lab._examine("4.1").events
    replay = lab.replay("4.1")

    assert "you call get(" in events[1]
    assert events[-1].endswith("value=None)")
    assert replay._marks[0].label == "FindNode"
    assert "Store" not in {one.label for one in replay._marks}


def test_a_replay_has_the_lectures_layout_and_names_nodes_by_their_ids() -> None:
    replay = edited("lab4_kademlia", *NO_FIND_VALUE).replay("4.1")

    with watch(replay, where="still", show=False) as view:
        layout = view._layout

    _, *peers = replay
    assert layout == "id-tree"
    assert [one.name for one in peers] == [f"{one.id:08x}" for one in peers]


@pytest.mark.slow
def test_a_replay_shows_the_students_lines_and_none_of_the_base_class() -> None:
    replay = edited("lab4_kademlia", *NO_FIND_VALUE).replay("4.1")

    (cause, lines, effects), *_, (_, last_lines, last_effects) = steps_of(replay)

    key = cause.removeprefix("The check calls get(").removesuffix(")")
    assert "await self.lookup(key)" in lines
    assert "_LookupDriver" not in lines
    assert f"target={key})" in effects
    assert "return value" in last_lines
    assert "value=None" in last_effects


def test_a_replay_ends_with_the_step_that_failed() -> None:
    lab = edited("lab3_chord", "ring", "self.successor = new", "pass")

    *_, (cause, lines, _) = steps_of(lab.replay("2.2"))

    assert "receives Neighbors(" in cause
    assert "pass" in lines


def test_a_replay_has_the_steps_that_run_only_a_helper_class() -> None:
    lab = edited("lab4_kademlia", "lookup", " - self.silent", "")

    steps = steps_of(lab.replay("3.1"))

    timeouts = [effects for _, lines, effects in steps if "self.silent.add" in lines]
    assert len(timeouts) == lab._lab.case("3.1", "generic")["alpha"]
    assert "emits Ended(" in timeouts[-1]


def test_a_replay_of_a_late_start_keeps_the_members_clock() -> None:
    lab = edited("lab5_failure_detection", "heartbeat", "self.started_s", "0.0")

    (_, lines, effects), *_ = steps_of(lab.replay("1.1"))

    assert "self.declare(peer)" in lines
    assert "down[neighbor 0] = 10." in effects


def test_a_replay_of_an_error_ends_at_the_line_that_raised() -> None:
    lab = edited("lab0_wire", "pinger", "Pong(ping.number,", "Pong(ping.numbr,")

    [(_, lines, effects)] = steps_of(lab.replay("2.1"))

    assert "ping.numbr" in lines.splitlines()[-1]
    assert "AttributeError" in effects


def test_the_lines_of_a_whole_run_repeat_its_messages() -> None:
    run = edited("lab0_wire", "pinger", "tries + 1", "tries + 1").run()

    steps = steps_of(run.playback())

    sent = sum(effects.count("sends P") for _, _, effects in steps)
    assert sent == run.journal.count("sent")


def test_a_run_that_cannot_be_repeated_says_why_it_has_no_lines() -> None:
    with pytest.raises(LabError, match="leave out code=True"):
        watch(LabSession(find("lab0_wire"), {}).run(), code=True, show=False)


def test_the_first_failure_that_costs_points_provides_the_events() -> None:
    class Silent(wire.PingProtocol):
        def receive(self, sender: Any, message: Any) -> None:
            pass

        ping = receive

    node = OneNode(LocalSubject({"x": Silent}).protocol("x", wire.SPEC), Config())
    findings = []
    for number, (share, weight) in enumerate([(1, 1), (0, 0), (0, 1), (0, 1)]):
        node.hear(0, Ping(number))
        findings.append(seen_in(node, Finding("a claim", share, weight=weight)))

    verdict = with_evidence(Verdict(tuple(findings), events=node.last_events()))

    assert "number=2" in verdict.events[-1]
    assert {type(one) for one in verdict.findings} == {Finding}


@pytest.mark.parametrize(
    ("old", "new", "advice"),
    [
        ("await self.find_value(key)", "self.find_value(key)", "Put await before"),
        ("return value", "self.done(key, value)", "write self.done(key, value=...)"),
        ("return value", "return [value]", "return the stored bytes"),
    ],
)
def test_a_get_that_reports_no_value_is_told_what_to_write(
    old: str, new: str, advice: str
) -> None:
    verdict = edited("lab4_kademlia", "kademlia", old, new)._examine("4.1")

    assert advice in str(verdict)


def test_an_uncaught_timeout_names_the_class_and_the_line() -> None:
    lab = edited("lab1_gossip", "repair", "suppress(RequestTimeout)", "suppress()")

    text = str(lab._examine("3.1"))

    assert "Repair raised RequestTimeout" in text
    assert "in repair, line" in text


def test_a_replay_names_the_ask_that_timed_out() -> None:
    lab = edited("lab3_chord", "ring", "range(2)", "range(1)")

    asked, timed_out, *_ = (cause for cause, _, _ in steps_of(lab.replay("2.2")))

    assert asked == "A timer fires at your node"
    assert timed_out == "No reply in time: ask raises RequestTimeout at your node"


def test_a_rare_repair_is_shown_its_digests_and_no_hint_about_want() -> None:
    period = "self.sleep(self.config.repair_s)"
    lab = edited("lab1_gossip", "repair", period, period.replace("(", "(20 * "))

    verdict = lab._examine("3.1")

    failed = [one for one in verdict.findings if not one.holds]
    [sent] = [one for one in verdict.events if "node -> " in one]
    assert "Digest(" in sent
    assert failed[0].measured.startswith("in 4 periods it sent 1 digest")
    assert not any(x.hint for x in failed)


def test_a_student_may_name_attributes_like_those_of_the_base_class() -> None:
    known = "self.known = {}"
    lab = edited(
        "lab1_gossip", "monger", known, f"self._requests = self._replies = {known}"
    )

    assert lab._examine("2.2").passed


def report_of(lab: LabSession, check_id: str) -> str:
    return repr(CheckReport(lab._lab[check_id], lab._examine(check_id), 0.0))


def test_a_wrong_hop_count_is_visible_in_the_replay_and_the_asker_is_named() -> None:
    lab = edited("lab2_search", "flood", "Hit(query.text, hops)", "Hit(query.text, 0)")

    steps = steps_of(lab.replay("1.3"))

    cause, _, effects = next(step for step in steps if "Hit" in step[2])
    assert "asker=the asker, ttl=4, hops=2) from neighbor 0" in cause
    assert "hops=0) to the asker" in effects
    assert "ttl=3, hops=3) to neighbor 1" in effects
    assert "stranger" not in report_of(lab, "1.3")


def test_a_ping_that_follows_its_pong_is_reported() -> None:
    answered = "self.ctx.emit(Answered(number, tries))\n"
    lab = edited("lab0_wire", "pinger", f"{answered}                return\n", answered)

    assert "it sent Ping(number=6" in report_of(lab, "2.2")


def test_a_requirement_that_builds_on_a_failed_one_is_not_shown_as_met() -> None:
    fields = "Pong(ping.number, self.clock)", "Pong(self.clock, ping.number)"

    report = report_of(edited("lab0_wire", "pinger", *fields), "2.1")

    assert "not met: a ping gets a pong" in report
    assert "  met:" not in report


def test_the_picture_of_a_full_flood_counts_all_but_the_asker() -> None:
    run = edited("lab2_search", "flood", "ttl > 0", "ttl >= 1").run()

    assert "51 of 51 others" in repr(who_was_asked(run))
