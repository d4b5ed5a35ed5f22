"""A failed finding makes one claim, and a check that stops early shows why."""

import pytest

from p2pkit.classroom.labs import LabSession, find
from p2pkit.classroom.labs._advice import BOOL_ADVICE
from p2pkit.classroom.labs.check import GENERIC_TICKET
from p2pkit.classroom.labs.check_report import CheckReport
from p2pkit.core import LabError
from p2pkit.harness import LocalSubject
from tests.classroom.labs.solved_classes import names_with

pytestmark = pytest.mark.slow

LAB1 = "lab1_gossip"
LAB5 = "lab5_failure_detection"
LAB11 = "lab11_packets"
LAB13 = "lab13_project"
RETRY = "self.ctx.send(sender, Retry(query.txid, now))"
NO_ANSWER = "node", 'kind == b"q"', "False"


def report(slug, check_id, edit):
    """Return the report of a check, whatever its prerequisites earn."""
    lab = find(slug)
    subject = LocalSubject(names_with(slug, edit))
    verdict = lab[check_id].examine(subject, lab.case(check_id, GENERIC_TICKET))
    return CheckReport(lab[check_id], verdict, 0.0)


@pytest.mark.parametrize(
    ("slug", "check_id", "edit", "claims"),
    [
        ("lab10_chain", "4.1", ("sketch", "2 * step", "step + 1"), ["the locator is"]),
        ("lab10_chain", "4.1", ("sketch", "2 * step", "3 * step"), ["no more blocks"]),
        ("lab10_chain", "4.1", ("sketch", "ts, 0]", "ts]"), ["it goes from the tip"]),
        (
            LAB5,
            "2.2",
            ("prober", "Ping(self.new_tag())", "Ping(request.tag)"),
            ["for a PingReq the target is pinged"],
        ),
        (
            "lab2_search",
            "1.4",
            ("flood", "peer != sender", "True"),
            ["on a tree a flood costs", *["on "] * 4],
        ),
        (LAB1, "1.1", ("push", "hops + 1", "hops"), ["a copy has one hop more"]),
        (LAB1, "1.1", ("push", "Tell(news.body", "Tell(rumor"), ["a copy has the"]),
        (
            "lab3_chord",
            "2.2",
            ("ring", "old is None or within", "old is None or not within"),
            ["a closer node replaces it"],
        ),
    ],
)
def test_only_a_broken_rule_is_not_met(slug, check_id, edit, claims):
    lines = [line.strip() for line in report(slug, check_id, edit).lines()]

    unmet = [x.removeprefix("not met: ") for x in lines if x.startswith("not met: ")]

    assert len(unmet) == len(claims)
    assert all(map(str.startswith, unmet, claims))


def test_a_count_in_place_of_a_bool_is_not_blamed_on_the_stored_rumors():
    edit = "push", "return rumor in self.known", "return [*self.known].count(rumor)"

    findings = report(LAB1, "1.2", edit).verdict.findings

    assert [x.hint for x in findings if not x.holds] == [BOOL_ADVICE]


@pytest.mark.parametrize(
    ("old", "where", "method"),
    [("ping.clock", "Pinger.receive", "receive"), ("pong.clock", "Pinger", "ping")],
)
def test_an_error_names_no_method_that_did_not_raise_it(old, where, method):
    verdict = report("lab0_wire", "2.4", ("pinger", old, "1 / 0")).verdict

    assert verdict.stopped.startswith(f"{where} raised ZeroDivisionError")
    assert verdict.own_lines.startswith(f"in {method}, line")


def test_an_error_in_a_library_shows_the_packet_and_only_own_lines():
    verdict = report(LAB11, "1.1", ("layer", ', fmt="B"', "")).verdict

    assert "Pex(bytes.fromhex('d15c" in verdict.stopped
    assert verdict.own_lines == "in rewrite, line 3: message = Pex(payload)"


@pytest.mark.parametrize(
    ("slug", "check_id", "edit", "call"),
    [
        ("lab10_chain", "4.1", ("sketch", "2 * step", "steps"), "sketch(1)"),
        ("lab7_sybil_eclipse", "1.2", ("price", "slots * nodes", "slot"), "price(36, "),
    ],
)
def test_an_error_in_a_function_names_the_call(slug, check_id, edit, call):
    assert f"the call was {call}" in report(slug, check_id, edit).verdict.stopped


@pytest.mark.parametrize(
    ("new", "sent"),
    [("pass", "nothing"), (RETRY.replace("now", "query.cookie"), "Retry(txid=1,")],
)
def test_a_client_that_is_not_served_is_shown_with_a_replay(new, sent):
    edit = "guarded", RETRY, new

    result = report(LAB11, "5.1", edit)
    playback = LabSession(find(LAB11), names_with(LAB11, edit)).replay("5.1")

    assert f"it sent {sent}" in result.verdict.stopped
    assert "Query(txid=1, count=20" in result.verdict.events[0]
    assert "lab.replay" in result._repr_html_()
    assert len(playback._marks) == len(result.verdict.events)


@pytest.mark.parametrize(
    ("check_id", "last_lines"),
    [("2.2", "neighbor 5 -> node: Ack("), ("2.4", " crashes")],
)
def test_the_log_of_an_error_ends_where_it_was_raised(check_id, last_lines):
    edit = "prober", "return Ack(request.tag)", "return 1 / 0"

    verdict = report(LAB5, check_id, edit).verdict

    assert "ZeroDivisionError" in verdict.stopped
    assert last_lines in verdict.events[-1]


@pytest.mark.parametrize(
    ("check_id", "edit"),
    [
        ("1.1", ("heartbeat", "self.heard_s[sender] = self.ctx.now()", "pass")),
        ("4.1", ("swim", "self.config.suspicion_s", "0.1")),
    ],
)
def test_the_log_has_the_death_of_a_live_member(check_id, edit):
    events = report(LAB5, check_id, edit).verdict.events

    assert any("Down(" in line and "), about n" in line for line in events)
    assert events[0].endswith(" more ...")


def test_an_invalid_query_is_shown_as_it_was_sent():
    text = repr(report(LAB13, "2.1", ("node", "[204, ", "[203, ")))

    assert "Unanswerable" not in text
    assert "your node <- 127.13.5.1:6881: vote(t=b'0001', id=" in text


def test_a_steered_run_is_not_said_to_be_in_real_time():
    playback = LabSession(find(LAB13), names_with(LAB13, NO_ANSWER)).replay("2.1")

    with pytest.raises(LabError, match="steers it step by step"):
        playback._code_run()
