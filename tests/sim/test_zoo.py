"""Each built-in protocol tolerates faults, and fails if any safeguard is removed."""

from __future__ import annotations

import pytest

from p2pkit.harness.zoo import BUGS, WHOLE, without
from p2pkit.protocols import PROTOCOLS, describe
from p2pkit.systems.bittorrent.trial import Sharer

SEEDS = 200
TAKEN_OUT = [(protocol, name) for protocol, names in BUGS.items() for name in names]


def test_each_protocol_between_peers_has_a_trial_and_a_bug() -> None:
    tried = {trial.protocol for trial in WHOLE.values()} | {Sharer.__base__}
    left = {name for name, one in PROTOCOLS.items() if one not in tried}
    left -= {name for name in left if describe(PROTOCOLS[name]).trial}

    assert left == {"tracker", "turn"}  # servers, which never talk to each other
    assert {protocol for protocol, _ in TAKEN_OUT} == set(WHOLE)


def test_a_liar_spoils_a_torrent_where_nobody_checks_hashes() -> None:
    (wrong,) = without("bittorrent", "checks hashes").play(0).wrong

    assert WHOLE["bittorrent"].play(0).holds
    assert wrong.claim == "all get the true file"


def test_a_message_gets_lost_where_nobody_dials_again() -> None:
    seeds = range(9, 12)

    assert WHOLE["floodsub"].seeds(seeds).failed == []
    assert without("floodsub", "dials again").seeds(seeds).failed == [10, 11]


def test_a_search_that_stops_tries_no_seed_after_the_first_that_fails() -> None:
    found = without("floodsub", "dials again").seeds(range(9, 30), 1, stops=True)

    assert found.tried == {9: True, 10: False}


def test_a_message_that_came_twice_is_found_though_it_is_not_the_last() -> None:
    forgetful = without("plumtree", "knows what it has seen")

    assert WHOLE["plumtree"].play(1).holds
    assert "came twice" in forgetful.play(1).verdicts[-1].detail


@pytest.mark.thorough
@pytest.mark.timeout(240)
@pytest.mark.parametrize("protocol", WHOLE)
def test_a_protocol_of_the_kit_holds_under_every_seed(protocol: str) -> None:
    assert WHOLE[protocol].seeds(SEEDS).failed == []


@pytest.mark.thorough
@pytest.mark.timeout(240)
@pytest.mark.parametrize(("protocol", "safeguard"), TAKEN_OUT)
def test_what_a_safeguard_is_good_for_shows(protocol: str, safeguard: str) -> None:
    assert without(protocol, safeguard).seeds(SEEDS, stops=True).failed
