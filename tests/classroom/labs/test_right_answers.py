"""A right answer counts in each form that the lab's text allows."""

from pathlib import Path
from typing import Any

import numpy as np
import pytest

from p2pkit.classroom.lab_files import Course, export
from p2pkit.classroom.lab_files.release import run_in_process
from p2pkit.classroom.labs import LabSession, find
from p2pkit.classroom.labs.check import near
from p2pkit.classroom.sandbox.sandbox import SandboxSubject
from p2pkit.harness import LocalSubject
from tests.classroom.labs.solved_classes import names_of
from tests.support.sandbox import needs_sandbox, sandbox_of

COURSE = Course(Path(__file__).parents[3] / "labs")


def solved(slug: str) -> tuple[dict[str, Any], LabSession]:
    names: dict[str, Any] = {"__name__": "__lab__"}
    assert run_in_process(export(COURSE.source(slug)), names) == []
    return names, LabSession(find(slug), names)


@pytest.mark.parametrize(("answer", "share"), [(0.12, 1), (0.13, 1), (0.131, 0)])
def test_share_may_be_rounded_to_two_decimals(answer: float, share: int) -> None:
    case = find("lab2_search").case("5.3", "generic")

    assert near(LocalSubject({"x": answer}), case, "x", 0.125, "").share == share


@pytest.mark.parametrize("number", [1, 4])
def test_bandwidth_answers_may_come_from_numpy(number: int) -> None:
    names, lab = solved("lab6_bandwidth")
    names[f"answer_{number}"] = np.float64(names[f"answer_{number}"])

    assert lab.check(f"6.{number}") == find("lab6_bandwidth")[f"6.{number}"].points


def test_merkle_verifier_may_reject_the_copy_of_a_last_node() -> None:
    names, lab = solved("lab10_chain")

    def check_proof(node: bytes, index: int, path: list[bytes], root: bytes) -> bool:
        for sibling in path:
            index, is_right = divmod(index, 2)
            if is_right and node == sibling:
                return False
            pair = (sibling, node) if is_right else (node, sibling)
            node = names["pair_hash"](*pair)
        return (node, index) == (root, 0)

    names["check_proof"] = check_proof

    assert lab.check("1.2") == 12


@pytest.mark.slow
@pytest.mark.parametrize(
    ("slug", "check_id", "name"),
    [
        ("lab3_chord", "1.1", "within"),
        ("lab5_failure_detection", "3.1", "overrides"),
        ("lab10_chain", "1.2", "check_proof"),
        ("lab12_break_it", "1.1", "store_ok"),
        ("lab12_break_it", "2.1", "broadcast_ok"),
    ],
)
def test_true_or_false_is_judged_alike(slug: str, check_id: str, name: str) -> None:
    right = names_of(COURSE.source(slug))[name]
    lab = find(slug)

    def share(convert: Any) -> float:
        subject = LocalSubject({name: lambda *args: convert(right(*args))})
        return lab[check_id].examine(subject, lab.case(check_id, "generic")).share

    assert share(np.bool_) == 1
    assert share(lambda result: result or None) == share(int) == 0


@needs_sandbox
@pytest.mark.slow
@pytest.mark.parametrize(
    ("error", "holds"),
    [
        ("type('Malformed', (ValueError,), {})()", True),
        ("UnicodeError()", True),
        ("KeyError('no ValueError')", False),
    ],
)
def test_any_value_error_refuses_bencoding_in_the_sandbox(
    error: str, *, holds: bool
) -> None:
    lab = find("lab6_bandwidth")
    code = f"def bdecode(data):\n    raise {error}\n\ndef kind(data):\n    return None"

    with sandbox_of(code) as sandbox:
        verdict = lab["2.3"].examine(
            SandboxSubject(sandbox), lab.case("2.3", "generic")
        )

    assert verdict.share == holds


def test_a_missing_false_is_not_blamed_on_the_proof() -> None:
    names, lab = solved("lab10_chain")
    right = names["check_proof"]
    names["check_proof"] = lambda *args: right(*args) or None

    rules = {finding.hint for finding in lab._examine("1.2").findings} - {""}

    assert rules == {"it returns `True` or `False` in every case, and no other value"}


def test_expected_peers_are_shown_as_the_pairs_that_rewrite_returns() -> None:
    names, lab = solved("lab11_packets")
    right = names["rewrite"]

    def rewrite(*args: Any) -> Any:
        fields, data = right(*args)
        return fields | {"peers": [(ip, 0) for ip, _ in fields.get("peers", ())]}, data

    names["rewrite"] = rewrite

    [finding] = lab._examine("1.1").findings

    assert finding.measured.endswith("`peers` is [('192.0.2.0', 0)]")
    assert finding.expected.startswith("[('192.0.2.0', ")
