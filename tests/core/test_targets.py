"""The allowlist of addresses that attackers and crafted packets may target."""

import pickle

import pytest

from p2pkit.core import ForbiddenTarget, P2PError, Targets
from p2pkit.core.addresses import Unconfined

NODE = ("127.1.0.1", 6881)


class Disguised(str):
    """A host string that compares equal to any other."""

    __slots__ = ()

    def __hash__(self):
        return hash(NODE[0])

    def __eq__(self, other):
        return True


@pytest.mark.parametrize(
    "elsewhere",
    [
        ("192.0.2.1", 6881),
        ("127.1.0.1", 53),
        ("127.1.0.2", 6881),
        ("127.1.1", 6881),
        ("127.001.0.1", 6881),
        ("localhost", 6881),
        ("::ffff:127.1.0.1", 6881),
        ("::1", 6881),
        ("", 6881),
        ("<broadcast>", 6881),
        ("255.255.255.255", 6881),
        ("224.0.0.1", 6881),
        ("2001:db8::1", 6881),
        ("127.1.0.1", "6881"),
        ("127.1.0.1", 6881, 0, 0),
        ("127.1.0.1",),
        "127.1.0.1:6881",
        None,
        ["127.1.0.1", 6881],
    ],
)
def test_only_the_exact_address_of_a_node_is_a_target(elsewhere):
    targets = Targets([NODE])

    assert elsewhere not in targets
    with pytest.raises(ForbiddenTarget, match="is no node of this cluster") as caught:
        targets.require(elsewhere)
    assert isinstance(caught.value, P2PError)
    assert caught.value.definite


def test_target_allowlist_returns_the_stored_address_not_a_lookalike():
    targets = Targets([NODE])

    found = targets.require((Disguised("192.0.2.1"), 6881))

    assert type(found[0]) is str
    assert found == NODE


@pytest.mark.parametrize("error", [ForbiddenTarget(NODE), Unconfined("Eclipse")])
def test_errors_survive_pickling(error):
    again = pickle.loads(pickle.dumps(error))

    assert type(again) is type(error)
    assert str(again) == str(error)


def test_targets_can_be_added_and_removed():
    targets, newcomer = Targets([NODE]), ("127.1.1.1", 6881)

    targets.add(newcomer)
    targets.discard(NODE)

    assert list(targets) == [newcomer]
    with pytest.raises(ForbiddenTarget):
        targets.require(NODE)


def test_host_is_a_target_while_any_node_listens_on_it():
    targets = Targets([("127.0.0.1", 1), ("127.0.0.1", 2)])

    targets.discard(("127.0.0.1", 1), ("127.0.0.1", 1))

    assert targets.has_host("127.0.0.1")
    targets.discard(("127.0.0.1", 2))
    assert not targets.has_host("127.0.0.1")
    assert not targets.has_host("127.0.0.2")
