"""What None from a property means, as an invariant, at the end and in a search."""

from contextlib import nullcontext
from functools import partial
from types import SimpleNamespace

import pytest

from p2pkit.core import LabError
from p2pkit.harness import Trial, eventually
from p2pkit.harness.checkers.none_results import meaning_of_none
from p2pkit.observe.verdict import Verdict
from tests.harness.registers import CALLS, Local

# ruff: noqa: RET502, RET503, RET504


def only_asserts(cluster, nodes=1):
    with nullcontext():
        for node in cluster:
            if node.state == "dead":
                return
    assert len(cluster.alive) >= nodes


def false_or_asserts(cluster):
    if not cluster.alive:
        return False
    assert cluster.alive


def true_or_asserts(cluster):
    try:
        alive = cluster.alive
    except KeyError:
        alive = []
    if not alive:
        return True
    for node in cluster.alive:
        assert node.state == "alive"


def verdict_or_asserts(cluster):
    if not (verdict := Verdict("has nodes", len(cluster), len(cluster))):
        return verdict
    assert cluster.alive


def true_or_calls_a_helper(cluster):
    if not cluster.alive:
        return True
    only_asserts(cluster)


def true_or_returns_a_helper(cluster):
    if not cluster.alive:
        return True
    return only_asserts(cluster)


def looks_for_a_violation(cluster):
    for node in cluster:
        if node.state == "dead":
            return False


def delegates_in_two_lines(cluster):
    nodes = min(1, len(cluster))
    return only_asserts(cluster, nodes=nodes if nodes else 0)


def forwarding_to(check):
    def forwards(cluster):
        return check(cluster)

    return forwards


def applies(check, cluster):
    return check(cluster)


class Checks:
    def verify(self, cluster):
        assert cluster.alive

    def __call__(self, cluster):
        return self.verify(cluster)


CHECKS = SimpleNamespace(size=only_asserts, by_name={"size": only_asserts})

HOLDS = [
    only_asserts,
    false_or_asserts,
    true_or_asserts,
    verdict_or_asserts,
    true_or_calls_a_helper,
    true_or_returns_a_helper,
    looks_for_a_violation,
    delegates_in_two_lines,
    Checks(),
    partial(applies, only_asserts),
    eventually(partial(only_asserts, nodes=1)),
    eventually(forwarding_to(lambda cluster: false_or_asserts(cluster))),
    lambda cluster, helper=only_asserts: helper(cluster),
    lambda cluster: CHECKS.size(cluster, len([x.name for x in cluster])),
]


def nobody(_):
    return {}.get("leader")


def agree(cluster):
    return nobody(cluster) and nobody(cluster) == 1


def agree_through_a_variable(cluster):
    same = nobody(cluster) and nobody(cluster) == 1
    return same


def agree_in_a_block(cluster):
    with nullcontext():
        return nobody(cluster) and nobody(cluster) == 1


def true_if_agreed(cluster):
    if nobody(cluster):
        return True


def looks_for_a_leader(cluster):
    for node in cluster:
        if nobody(node):
            return True


def polls(cluster):
    for _ in range(3):
        if nobody(cluster):
            return True
        cluster.now()


def recurses(cluster, depth=2):
    if depth:
        return recurses(cluster, depth - 1)
    return nobody(cluster)


class Agrees:
    def __call__(self, cluster):
        return nobody(cluster)


FAILS = [
    agree,
    agree_through_a_variable,
    agree_in_a_block,
    true_if_agreed,
    looks_for_a_leader,
    polls,
    recurses,
    Agrees(),
    eventually(partial(agree)),
    lambda cluster: agree(cluster),
    lambda cluster: not cluster.alive or nobody(cluster),
    lambda cluster: next((True for node in cluster if nobody(node)), None),
    lambda cluster: cluster[0].inspect().get("leader"),
]


def asserts_and_then_returns(cluster):
    only_asserts(cluster)
    return agree(cluster)


def asserts_while_it_looks(cluster):
    for node in cluster:
        if nobody(node):
            return True
        assert node.state == "alive"


def agree_unless_alone(cluster):
    if cluster.alive:
        return
    return nobody(cluster) == 1


def verdict_if_violated(cluster):
    for node in cluster:
        if node.state == "dead":
            return Verdict("all are alive", 0, 1)


def true_or_waits(cluster):
    if not cluster.alive:
        return True
    cluster.wait_until(lambda _: True, timeout_s=1)


UNCLEAR = [
    asserts_and_then_returns,
    asserts_while_it_looks,
    agree_unless_alone,
    verdict_if_violated,
    true_or_waits,
    lambda cluster: agree_unless_alone(cluster),
    lambda cluster: agree(cluster) and only_asserts(cluster),
    lambda cluster: only_asserts(cluster) or agree(cluster),
    lambda cluster: applies(only_asserts, cluster),
    lambda cluster: CHECKS.by_name["size"](cluster),
    lambda cluster: Checks().verify(cluster),
]


def trial(claims=(), always=()):
    return Trial(Local, CALLS, claims, always=always, nodes=2, lasts_s=0.3)


@pytest.mark.parametrize("claim", HOLDS)
def test_none_holds_after_asserts_or_in_place_of_false(claim):
    assert trial([claim], [claim]).play(0).holds


@pytest.mark.parametrize("claim", FAILS)
def test_none_fails_if_a_property_looks_for_something(claim):
    [wrong] = trial([claim]).play(0).wrong

    assert "It returned None" in wrong.detail


@pytest.mark.parametrize("claim", UNCLEAR)
def test_an_unclear_none_is_an_error_about_the_property(claim):
    with pytest.raises(LabError, match="return True or False on every path"):
        trial([claim]).play(0)


def test_an_unclear_invariant_is_not_taken_for_a_crash():
    with pytest.raises(LabError, match="'verdict if violated' returned None"):
        trial(always=[verdict_if_violated]).play(0)


def test_a_search_judges_none_as_a_trial_does():
    def explore(claim):
        return trial([claim]).explore(calls=1).outcome

    assert explore(delegates_in_two_lines) == "complete"
    assert explore(false_or_asserts) == "complete"
    assert explore(looks_for_a_leader) == "violated"
    with pytest.raises(LabError, match="'verdict if violated' returned None"):
        explore(verdict_if_violated)


def test_the_rule_needs_neither_the_source_nor_the_asserts_of_pytest():
    names = {}
    exec("def claim(run):\n if not run: return True\n assert run.alive", names)

    assert meaning_of_none(names["claim"]) == "holds"
