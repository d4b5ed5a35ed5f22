"""The report on a wait of the wrong length blames that wait, and nothing else."""

import re

import pytest

from p2pkit.classroom.labs import LabSession, find
from p2pkit.classroom.labs.check_report import CheckReport
from p2pkit.classroom.labs.lab import hidden_ticket_of
from p2pkit.harness import LocalSubject
from tests.classroom.labs.solutions import COURSE
from tests.classroom.labs.solved_classes import names_with
from tests.classroom.labs.wrong_waits import (
    Report,
    Wait,
    code_of,
    false_lines,
    is_green,
    reports_on,
    waits_of,
)

WAITS = [(slug, name) for slug in COURSE.slugs for name in waits_of(slug)]
ALL = [(*key, length) for key in WAITS for length in waits_of(key[0])[key[1]].lengths]
SAMPLE = [(*key, *x) for key in WAITS for x in waits_of(key[0])[key[1]].in_ci.items()]

WAITING = re.compile(r"\.(sleep|after|ask|next_round)\(|config\.\w+_s\b")
SOLUTION = re.compile(r"### BEGIN SOLUTION(.*?)### END SOLUTION", re.DOTALL)


def assert_true_reports(slug, name, length, only=None):
    wait = waits_of(slug)[name]

    reports = list(reports_on(slug, wait, length, only))

    assert any(report.waits_s for report in reports)
    assert {x.text: false_lines(wait, x) for x in reports if false_lines(wait, x)} == {}
    assert all(map(is_green, reports)) == (length in wait.harmless)


@pytest.mark.slow
@pytest.mark.parametrize(("slug", "name", "length", "check_id"), SAMPLE)
def test_a_sample_of_wrong_waits_gets_true_reports(slug, name, length, check_id):
    assert_true_reports(slug, name, length, check_id)


@pytest.mark.thorough
@pytest.mark.timeout(900)
@pytest.mark.parametrize(("slug", "name", "length"), ALL)
def test_every_wrong_wait_gets_true_reports(slug, name, length):
    assert_true_reports(slug, name, length)


@pytest.mark.parametrize("slug", COURSE.slugs)
def test_every_wait_of_a_solution_is_listed(slug):
    listed = {
        (wait.cell, line.strip())
        for wait in waits_of(slug).values()
        for line in wait.old.splitlines()
    }

    unlisted = [
        line
        for cell, code in code_of(slug).items()
        for line in "".join(SOLUTION.findall(code)).splitlines()
        if WAITING.search(line)
        and not any(where == cell and old in line for where, old in listed)
    ]

    assert unlisted == []


WAIT = Wait("", "", "", "", about=["waits"], breaks={"arrives": "it gives up sooner"})
PACE = "  not met: it waits\n       measured: 2.00 s\n"


@pytest.mark.parametrize(
    ("text", "fault"),
    [
        (PACE + "  not met: it counts", "blames a rule that it keeps"),
        (PACE + "  not examined: it raised", "blames a rule that it keeps"),
        (PACE + PACE, "repeats the wrong pace"),
        ("  met: it waits", "ticks a wrong wait"),
        ("  not met: it waits\n       measured: 3 s", "does not say how long"),
        ("  not tested: it counts", "leaves a rule untested"),
    ],
)
def test_each_kind_of_false_line_is_recognized(text, fault):
    [line] = false_lines(WAIT, Report(text, frozenset({(2.0, 1.0)})))

    assert line.startswith(fault)


def test_a_true_report_has_no_false_line():
    text = PACE + "  not tested: it counts\n  met: it asks\n  not met: all arrives"

    assert false_lines(WAIT, Report(text, frozenset({(2.0, 1.0)}))) == []


def report_on(slug, check_id, edit):
    lab = find(slug)
    verdict = LabSession(lab, names_with(slug, edit))._examine(check_id)
    return CheckReport(lab[check_id], verdict, 0.0)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("check_id", "claim"),
    [("2.1", "to a random one each time"), ("2.2", "each rumor has its own count")],
)
def test_a_monger_that_counts_timeouts_is_blamed_for_one_rule(check_id, claim):
    edit = "monger", "    replies += 1", "replies += 1"

    text = repr(report_on("lab1_gossip", check_id, edit))

    assert f"not tested: {claim}" in text
    assert text.count("not met") == 1


TIMEOUT = "monger", "peer, self.known[rumor])", "peer, self.known[rumor], 0.01)"
PAUSE = "monger", "replies += 1", "replies += 1; await self.next_round()"
GROWING = "swim", "after(wait_s,", "after(wait_s * (1 + news.incarnation),"
NO_FLOOD = "thrifty", "self.tell([station])", "pass"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("slug", "check_id", "edit", "measured"),
    [
        ("lab1_gossip", "2.2", TIMEOUT, "it waited 0.01 s for a Known"),
        ("lab1_gossip", "2.4", TIMEOUT, "it waited 0.01 s for a Known"),
        ("lab1_gossip", "2.2", PAUSE, "after a Known, its copies were 0.4 s apart"),
        ("lab5_failure_detection", "3.2", GROWING, "declared dead after 24 s"),
        ("lab6_bandwidth", "5.1", NO_FLOOD, "and then sent nothing for 0.98 s"),
    ],
)
def test_a_wait_that_shows_only_at_times_is_one_finding(slug, check_id, edit, measured):
    text = repr(report_on(slug, check_id, edit))

    assert measured in text
    assert text.count("not met") == 1


@pytest.mark.slow
def test_a_node_without_digests_is_not_blamed_for_their_recipients():
    edit = "repair", "[peer] =", "if not self.known: return\n        [peer] ="

    text = repr(report_on("lab1_gossip", "3.1", edit))

    assert "not met: a node without rumors sends digests too" in text
    assert "random peers" not in text


@pytest.mark.slow
def test_the_log_of_an_early_death_has_the_members_that_the_finding_names():
    # Only members that never sent a beat die early, so the wait itself is right.
    edit = "heartbeat", "get(peer, self.started_s)", "get(peer, -9.0)"

    verdict = report_on("lab5_failure_detection", "1.1", edit).verdict

    [finding] = [x for x in verdict.findings if not x.holds]
    deaths = [line for line in verdict.events if "reports Down" in line]
    assert deaths
    assert all(line.rpartition("about ")[2] in finding.measured for line in deaths)
    assert not any("-> node: Beat" in line for line in verdict.events)


@pytest.mark.slow
def test_an_untested_rule_has_neither_a_tick_nor_a_cross():
    edit = "monger", "self.next_round()", "self.sleep(1)"

    paragraphs = report_on("lab1_gossip", "2.1", edit)._repr_html_().split("<p")

    untested = [text for text in paragraphs if "not tested" in text]
    assert untested
    assert not any("&#10003;" in text or "&#10007;" in text for text in untested)


@pytest.mark.slow
@pytest.mark.parametrize(("timeout_s", "share"), [(0.02, 0.8), (0.03, 1), (5.0, 1)])
def test_the_timeout_for_a_want_earns_the_same_under_every_secret(timeout_s, share):
    digest = "Digest(tuple(sorted(self.known)))"
    edit = "repair", digest, f"{digest}, {timeout_s}"
    subject = LocalSubject(names_with("lab1_gossip", edit))
    lab = find("lab1_gossip")
    cases = [lab.case("3.1", "generic", hidden_ticket_of(x), {}) for x in "abcdefgh"]

    shares = [lab["3.1"].examine(subject, case).share for case in cases]

    assert shares == pytest.approx([share] * len(cases))
