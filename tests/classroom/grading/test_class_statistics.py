"""Tables of class results, and detection of similar submissions."""

import shutil
from pathlib import Path

import pytest

from p2pkit.classroom.grading import class_statistics as statistics
from p2pkit.classroom.grading.results import (
    CaseResult,
    CheckResult,
    Result,
    encode_result,
)
from p2pkit.classroom.lab_files.similarity import similar
from p2pkit.classroom.labs import find
from p2pkit.classroom.labs._advice import only_if
from p2pkit.classroom.labs.lab import GENERIC_TICKET
from p2pkit.core import LabError
from p2pkit.harness import Finding, LocalSubject, Verdict

ROOT = Path(__file__).parents[3]

OWN = """
def hear(self, news):
    rumor = checksum(news.text)
    while len(self.log) > 100:
        self.log.pop(0)
    self.log.append((rumor, news.sender, self.clock + 1))
    self.pending[rumor] = 0
    return rumor not in self.muted
"""
OTHER = """
def hear(self, tell):
    for old in sorted(self.texts):
        if old == tell.body:
            break
    else:
        self.texts.append(tell.body)
        self.counts.update({tell.body: [0, 0]})
        return len(self.texts) > 0
"""


def test_sample_class_is_built_from_the_graded_wrong_answers() -> None:
    results = statistics.sample_class(ROOT / "labs")
    lab = find("lab1_gossip")

    table, checks = statistics.points(results), statistics.by_check(results)

    assert table.loc["hops_stand_still", "1.1"] == pytest.approx(5.83)
    assert table.loc["hops_stand_still", "points"] == pytest.approx(98.83)
    assert list(checks.check) == [check.id for check in lab]
    assert all((checks.share > 0) & (checks.share <= 1))


def test_failures_are_sorted_by_frequency() -> None:
    failures = statistics.common_failures(statistics.sample_class(ROOT / "labs"), 5)

    counts = list(failures.students)
    assert counts == sorted(counts, reverse=True)
    assert len(counts) == 5


def test_check_blocked_by_a_prerequisite_is_not_counted_as_a_failure() -> None:
    lab, nothing = find("lab1_gossip"), LocalSubject({})
    verdicts = {
        one: lab.examine(one, nothing, lab.case(one, GENERIC_TICKET))
        for one in ("3.1", "3.2")
    }
    checks = tuple(
        CheckResult(one, "", "", 7.0, 0.0, (CaseResult(False, 1, {}, verdict),))
        for one, verdict in verdicts.items()
    )

    failures = statistics.common_failures([Result("ada", lab.slug, "", checks=checks)])

    assert list(failures.check) == ["3.1"]


def test_ungraded_submission_has_missing_points_rather_than_zero() -> None:
    results = [Result("ada", "lab1_gossip", "", 9, 0, refused="it is no notebook")]
    results += [Result("bob", "lab1_gossip", "", 9, 4.5)]

    table = statistics.points(results)

    assert list(table.points.isna()) == [True, False]


def test_error_for_an_ungraded_lab_lists_the_graded_ones() -> None:
    results = [Result("ada", "lab0_wire", ""), Result("ada", "lab1_gossip", "")]

    assert statistics.of_lab(results, "lab1_gossip") == results[1:]
    with pytest.raises(LabError, match="there are lab0_wire, lab1_gossip"):
        statistics.of_lab(results, "lab2_search")


def test_sources_are_found_in_every_supported_folder_layout(
    tmp_path: Path,
) -> None:
    lab = "lab1_gossip"
    for place in ("ada/lab1_gossip.ipynb", "lab1_gossip_bob.ipynb"):
        (tmp_path / place).parent.mkdir(exist_ok=True)
        shutil.copy(ROOT / "labs" / f"{lab}.ipynb", tmp_path / place)
    (tmp_path / "lab1_gossip_eve.ipynb").write_text("{")

    sources = statistics.sources_of([tmp_path, tmp_path / "ada"], lab)

    assert sorted(sources) == ["ada", "bob"]
    assert all("class Monger" in source for source in sources.values())


def test_grades_are_read_back_from_what_grading_wrote(tmp_path: Path) -> None:
    results = statistics.sample_class(ROOT / "labs")
    path = tmp_path / "grades.json"
    path.write_bytes(encode_result(results))

    assert statistics.grades(path) == results


def test_missing_or_invalid_grades_file_raises_a_clear_error(tmp_path: Path) -> None:
    (tmp_path / "other.json").write_text('{"a": 1}')

    with pytest.raises(LabError, match="grade first"):
        statistics.grades(tmp_path / "grades.json")
    with pytest.raises(LabError, match="is no file of grades"):
        statistics.grades(tmp_path / "other.json")


def test_similarity_flags_a_renamed_copy_but_not_a_different_answer() -> None:
    copy = OWN.replace("news", "message").replace("rumor", "key") + "# mine\n"

    found = similar({"ada": OWN, "bob": copy, "eve": OTHER})

    assert [(pair.one, pair.other, pair.share) for pair in found] == [
        ("ada", "bob", 1.0)
    ]


def test_similarity_ignores_starter_code() -> None:
    assert similar({"ada": OWN, "bob": OWN}, stub=OWN) == []


def test_similarity_ignores_code_common_to_most_of_the_class() -> None:
    everybody = {f"s{number}": OWN for number in range(8)}

    assert similar(everybody) == []


def test_similarity_skips_invalid_python() -> None:
    assert similar({"ada": "def (((", "bob": "def ((("}) == []


def test_an_untested_rule_is_no_common_failure():
    untested = only_if(False, "its pace is wrong", Finding("it stops", 1.0))
    case = CaseResult(False, 1, {}, Verdict((untested, Finding("it waits", 0.0))))
    check = CheckResult("2.2", "it spreads", "correctness", 9.0, 0.0, (case,))
    result = Result("ada", "lab1_gossip", "", 9.0, 0.0, (check,))

    assert list(statistics.common_failures([result])["what failed"]) == ["it waits"]
