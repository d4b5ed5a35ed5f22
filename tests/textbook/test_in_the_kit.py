"""The registry, the commands, the manual and the labs know the textbook protocols."""

import json
from pathlib import Path

import pytest

from p2pkit import Cluster, protocols, textbook
from p2pkit.attacks import Sybil
from p2pkit.classroom import listing
from p2pkit.classroom.grading.notebooks import Submission
from p2pkit.classroom.grading.running.grader import Grader, Policy
from p2pkit.classroom.lab_files import released
from p2pkit.classroom.labs import find
from p2pkit.classroom.labs.lab import LabSession
from p2pkit.classroom.lectures.course import student_files
from p2pkit.classroom.sandbox import isolation
from p2pkit.core import ClusterError
from p2pkit.harness import sweep
from p2pkit.harness.zoo import BUGS, WHOLE, without
from p2pkit.observe.run_folder import Kept
from tests.classroom.labs.solutions import COURSE, shrink
from tests.repository.tree import PACKAGE, ROOT

FILES = "kademlia", "chord", "rumor", "flooding", "random_walk"
NAMES = [f"textbook-{one.replace('_', '-')}" for one in FILES]


def source_of(file):
    return (PACKAGE / "textbook" / f"{file}.py").read_text("utf-8")


def test_the_names_of_the_full_classes_still_mean_the_full_classes():
    exported = [getattr(protocols, name) for name in protocols.__all__]

    assert [one for one in exported if "textbook" in repr(one)] == []
    assert protocols.named("Kademlia") is protocols.Kademlia
    assert not hasattr(protocols, "Flooding")


@pytest.mark.parametrize("file", FILES)
def test_listing_shows_the_whole_file(file):
    assert str(listing(f"textbook.{file}")) == source_of(file)


def test_the_students_copy_of_the_manual_contains_every_listing():
    page = student_files(ROOT, with_labs=True)["docs/textbook.md"].decode()

    assert [one for one in FILES if f"```python\n{source_of(one)}```" not in page] == []
    assert "../p2pkit" not in page


@pytest.mark.slow
@pytest.mark.parametrize("name", NAMES)
def test_passes_its_trial_and_fails_it_with_a_seeded_bug(name):
    [safeguard] = BUGS[name]

    assert WHOLE[name].seeds(3, 1).failed == []
    assert without(name, safeguard).seeds(30, 1, stops=True).failed


def test_a_stored_run_opens_with_the_textbook_class(tmp_path):
    with Cluster(textbook.Chord, 4, carrier="virtual", run_folder=tmp_path) as cluster:
        key = cluster.wait_ready()[0].put(b"hello")

    kept = Kept(tmp_path)

    assert protocols.named(kept.about["protocol"]) is textbook.Chord
    assert [one.result for one in kept.history if one.verb == "put"] == [key]


def test_an_attack_on_the_full_class_is_refused():
    with Cluster(textbook.Kademlia, 4, carrier="virtual") as cluster:
        with pytest.raises(ClusterError, match="cannot decode the messages of Sybil"):
            cluster.add_attackers(Sybil, 2, target=42)

        assert cluster.attackers == []


def sends_store(dht, seed):
    with Cluster(dht, 4, carrier="virtual", seed=seed) as cluster:
        cluster.wait_ready()[0].put(b"hello")
        return {"stores": "Store" in cluster.counters.sent}


@pytest.mark.slow
def test_a_sweep_tells_a_textbook_class_from_the_full_one():
    grid = {"dht": [textbook.Kademlia, protocols.Kademlia]}

    table = sweep(sends_store, grid, seeds=1, workers=1)

    assert list(table.dht) == ["textbook.Kademlia", "Kademlia"]
    assert list(table.stores) == [True, False]


@pytest.mark.slow
@pytest.mark.sockets
def test_a_value_that_one_call_puts_on_a_node_is_found_by_another(start_node, p2pkit):
    node = start_node(protocol="textbook-kademlia")
    call = "call", "textbook-kademlia", "--bootstrap", node.listen

    put = p2pkit(*call, "put", "hello", timeout_s=40)
    got = p2pkit(*call, "get", json.loads(put.stdout), timeout_s=40)

    assert json.loads(got.stdout) == "hello"


# A right answer to exercise 1 of the Chord lab, apart from where it comes from.
BORROWED = """
from p2pkit.textbook.chord import is_between
from tests.support.strict_log import STRICT_LOG

pytestmark = STRICT_LOG

def within(place, after, upto, bits):
    return place == upto or is_between(place, after, upto)
"""
REFUSAL = "within uses code from p2pkit.textbook.chord"


def test_a_notebook_refuses_an_answer_from_the_textbook():
    names = {"__name__": "__main__"}
    exec(BORROWED, names)

    assert REFUSAL in LabSession(find("lab3_chord"), names)._examine("1.1").stopped


@pytest.mark.slow
@pytest.mark.skipif(bool(isolation.why_no_seccomp()), reason="there is no sandbox")
def test_the_grader_refuses_an_answer_from_the_textbook():
    grader = Grader(COURSE, "lab3_chord", Policy("a secret"), ["1.1"])
    grader.hidden = shrink("lab3_chord", grader.hidden)
    notebook = released(grader.source)
    [cell] = [one for one in notebook.cells if "def within(" in one.source]
    cell.source = BORROWED
    submission = Submission(Path("ada.ipynb"), "ada", "lab3_chord")

    result = grader.grade(submission, json.dumps(notebook).encode())

    assert result.checks[0].earned == 0
    assert REFUSAL in " ".join(result.checks[0].failures)
