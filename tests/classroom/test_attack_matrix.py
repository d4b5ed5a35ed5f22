"""The attack matrix is complete, can detect failures, and its results reproduce."""

import subprocess
import sys
from importlib import import_module
from pathlib import Path

import pytest

from p2pkit.attacks.spoofing import Prober
from p2pkit.classroom import matrix
from p2pkit.classroom.matrix import all_attacks
from p2pkit.classroom.matrix.model import NO_ATTACK, NO_DEFENSE, Attack, Outcome
from tests.repository import tree
from tests.support.sizes import large

PAGE = Path(__file__).parents[2] / "docs" / "attacks_reference.md"
SYSTEMS = list(dict.fromkeys(one.system.lower() for one in all_attacks()))


def attacker_classes():
    """Return the attacker classes of the package, also those of unimported modules."""
    for path in tree.python_files(tree.PACKAGE):
        if path.parent.name == "attacks" or "is_attacker" in path.read_text("utf-8"):
            parts = path.relative_to(tree.PACKAGE.parent).with_suffix("").parts
            module = import_module(".".join(parts).removesuffix(".__init__"))
            for one in vars(module).values():
                if isinstance(one, type) and getattr(one, "is_attacker", 0) is True:
                    yield one


def test_every_attacker_class_has_a_row():
    listed = {kind for attack in all_attacks() for kind in attack.attackers}

    assert set(attacker_classes()) - {Prober} == listed  # it is only a base class


def test_attack_matrix_page_lists_every_attack_and_marks_undefended_ones():
    lines = PAGE.read_text("utf-8").splitlines()
    for attack in all_attacks():
        start = f"| {attack.system}: {attack.name} |"
        (line,) = (one for one in lines if one.startswith(start))
        is_covered = bool(attack.effective) or attack.is_harmless

        assert set(attack.effective) <= set(attack.defenses)
        assert ("none known" not in line) == is_covered


@pytest.mark.parametrize(
    ("harms", "verdicts"),
    [
        ((1.0, 3.0, 1.9), [None, True, True]),
        ((1.0, 1.9, 1.0), [None, False, True]),
        ((1.0, 3.0, 2.1), [None, True, False]),
        ((0.0, 0.01, 0.0), [None, False, True]),
        ((0.0, 0.0, 0.0), [None, False, False]),
    ],
)
def test_attack_must_double_the_harm_and_defense_must_undo_most_of_it(harms, verdicts):
    attack = Attack("toy", "toy", "harm", print, {}, {"lock": {}}, ["lock"])
    noisy = [[Outcome(0, 0, 0), Outcome(2 * harm, 0, 0)] for harm in harms]

    cells = matrix.cells(attack, dict(zip(attack.cases, noisy, strict=True)))

    assert [one.ok for one in cells] == verdicts


def named(system, name):
    return next(x for x in all_attacks() if (x.system, x.name) == (system, name))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("system", "name"),
    [
        ("Kademlia", "poisoning a hashed value"),
        ("Kademlia", "poisoning a signed value"),
        ("Kademlia", "replaying a signed value"),
        ("Kademlia", "index poisoning"),
        ("BitTorrent", "content pollution"),
        ("BitTorrent", "false seeders"),
        ("eDonkey", "content pollution"),
        ("SWIM", "spoofed life"),
        ("gossipsub", "mesh takeover"),
        ("streaming", "content pollution"),
        ("BOINC", "overclaiming"),
    ],
)
def test_one_run_shows_the_attack_and_its_defense(system, name):
    attack = named(system, name)
    cases = NO_ATTACK, NO_DEFENSE, attack.effective[0]

    cells = [*matrix.cells(attack, {x: [attack.measure(x, 7)] for x in cases})]

    assert [one.ok for one in cells] == [None, True, True]
    assert cells[0].attacker_cost == 0 < cells[1].attacker_cost


@pytest.mark.timeout(900)
@pytest.mark.parametrize("system", [large(one) for one in SYSTEMS])
def test_attack_matrix_results_stay_within_tolerance_with_other_seeds(system):
    assert [one for one in matrix.rows(system, seed=100) if one.ok is False] == []


@pytest.mark.slow
def test_a_systems_attacks_can_be_imported_before_the_matrix():
    code = (
        "from p2pkit.systems.bitcoin.attack_matrix import ATTACKS\n"
        "from p2pkit.classroom.matrix import all_attacks\n"
        "assert all(one in all_attacks() for one in ATTACKS)"
    )
    subprocess.run([sys.executable, "-c", code], check=True, timeout=120)
