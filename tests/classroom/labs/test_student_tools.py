"""Student tools in a lab: views, replays, predictions and challenges."""

from pathlib import Path
from typing import Any

import pytest

from p2pkit import watch
from p2pkit.classroom.lab_files import Course, export
from p2pkit.classroom.lab_files.release import run_in_process
from p2pkit.classroom.labs import LabSession, find
from p2pkit.classroom.labs.check_report import COLORS, verdict_html
from p2pkit.classroom.labs.lab1_gossip import Tell
from p2pkit.core import LabError
from p2pkit.harness import Finding, Verdict

pytestmark = pytest.mark.usefixtures("one_processor")


COURSE = Course(Path(__file__).parents[3] / "labs")
REFERENCES = {
    "lab1_gossip": "Repair", "lab2_search": "Ring", "lab4_kademlia": "Kademlia",
    "lab8_swarm": "Trader",
}  # fmt: skip


def solved(slug: str, more: str = "") -> LabSession:
    names: dict[str, Any] = {"__name__": "__lab__"}
    pieces = [x for x in export(COURSE.source(slug)) if "answer" not in x.grade_id]
    assert run_in_process(pieces, names) == []
    exec(more, names)
    return LabSession(find(slug), names)


def marks_of(playback: Any) -> list[Any]:
    return [mark for frame in playback.frames().take() for mark in frame.marks]


def test_watching_a_run_shows_every_message_and_loss(tmp_path: Path) -> None:
    run = solved("lab0_wire").run()

    with watch(run, where="still", show=False) as view:
        page = view.save(tmp_path / "run.html").read_text("utf-8")
        picture = view.save(tmp_path / "run.svg").read_text("utf-8")

    marks = marks_of(run.playback())
    assert len(marks) == run.journal.count("sent")
    assert sum(not one.ok for one in marks) == run.journal.count("lost") > 0
    assert '"Pong"' in page
    assert run.names[-1] in picture


def test_the_view_of_lab_1_shows_each_station_as_the_rumor_reaches_it() -> None:
    run = solved("lab1_gossip").run()
    first, source = run.journal.first_heard(Tell), run.names[0]
    start, *later = run.playback().frames().take()

    hops = {name: x.badge for frame in later for name, x in frame.looks.items()}

    assert [x.name for x in start.nodes if x.role == "source"] == [source]
    assert [x.color for x in start.looks.values()].count("informed") == 1
    assert hops == {k: str(x.message.hops) for k, x in first.items() if k != source}
    assert set(start.legend.colors) == {"informed", "not reached"}


@pytest.mark.parametrize(("node", "color"), [("n99", "red"), ("n00", "mauve")])
def test_rejects_a_label_for_an_unknown_node_or_color(node: str, color: str) -> None:
    with pytest.raises(LabError, match=r"cannot label with '(n99|mauve)'"):
        solved("lab1_gossip").run().label(node, "informed", color)


def test_a_failed_check_is_replayed_with_the_wrong_message() -> None:
    wrong = "Pinger.receive = lambda self, peer, ping: Pong(ping.number + 1, 9)"
    desk = solved("lab0_wire", wrong)

    ping, pong = marks_of(desk.replay("2.1"))

    assert desk.check("2.1") == 0
    assert (ping.source, ping.target) == ("neighbor 2", "your node")
    assert dict(pong.fields)["number"] == "78"


@pytest.mark.parametrize(
    ("arguments", "message"), [(("1.1",), "runs no nodes"), (("2.1", 5), "use 1 to 2")]
)
def test_invalid_replay_request_raises_lab_error(arguments: Any, message: str) -> None:
    with pytest.raises(LabError, match=message):
        solved("lab0_wire").replay(*arguments)


@pytest.mark.parametrize(("share", "mark"), [(1, "yes"), (0.5, "part"), (0, "no")])
def test_each_outcome_has_its_own_color(share: float, mark: str) -> None:
    check = find("lab0_wire")["1.1"]

    html = verdict_html(check, Verdict((Finding("a", share),)), share * check.points)

    assert [name for name, color in COLORS.items() if color in html] == [mark]


def test_a_result_is_hidden_until_there_is_a_prediction() -> None:
    desk = LabSession(find("lab0_wire"), {})

    assert "40" not in desk.compare(None, 40, "Bytes")
    assert desk.compare(30, 40, "Bytes") == "Bytes: 40. You predicted 30 (off by 25%)."


@pytest.mark.parametrize("slug", COURSE.slugs)
def test_every_lab_has_a_live_view_and_compares_each_student_prediction(
    slug: str,
) -> None:
    cells = [one.source for one in COURSE.source(slug).cells if one.cell_type == "code"]
    code = "\n".join(cells).replace("(\n    ", "(")

    asked = [one.partition(" ")[0] for one in cells if one.startswith("prediction_")]

    assert "watch(lab.run()" in code
    assert [name for name in asked if f"lab.compare({name}" not in code] == []


@pytest.mark.slow
@pytest.mark.parametrize(("slug", "base"), REFERENCES.items())
def test_challenge_states_the_reference_score_and_can_be_won(
    slug: str, base: str
) -> None:
    better = COURSE.source_path(slug).with_name("challenger.txt").read_text("utf-8")
    text = "\n".join(one.source for one in COURSE.source(slug).cells)

    score = solved(slug, f"class Challenger({base}): pass").challenge()

    assert score.value == score.challenge.reference > score.challenge.target
    assert f"{score.value:g}" in text
    assert solved(slug, better).challenge().beats_target


@pytest.mark.parametrize(("slug", "base"), REFERENCES.items())
def test_challenge_entry_that_ignores_all_messages_gets_no_score(
    slug: str, base: str
) -> None:
    idle = f"class Challenger({base}):\n    def receive(self, sender, message): pass"

    score = solved(slug, idle).challenge()

    assert score.value is None
    assert repr(score).startswith("No score")


@pytest.mark.parametrize(
    "body",
    [
        "return next(calls) % 4 == 0",
        "return right(leaf, index + 2 ** len(path) * (index < 0), path, root)",
        "return bool(path) and right(leaf, index, path, root)",
    ],
    ids=["counts its calls", "accepts a negative index", "fails on one leaf"],
)
def test_a_wrong_merkle_proof_check_loses_points(body: str) -> None:
    wrong = (
        "right, calls = check_proof, iter(range(10_000))\n"
        f"def check_proof(leaf, index, path, root): {body}"
    )

    assert solved("lab10_chain", wrong).check("1.2") < 12


def test_cost_check_fails_push_gossip_that_reaches_few_nodes() -> None:
    wrong = "Push.pick = lambda self, count=1: list(self.view[:count])"

    (finding,) = solved("lab1_gossip", wrong)._examine("1.4").findings

    assert finding.share == 0
    assert finding.expected == "not tested"
    assert "the rumor reached only" in finding.measured
