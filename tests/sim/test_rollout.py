"""Resolving a name to content and distributing it to a fleet, in virtual time."""

import pytest
from msgspec.structs import replace

from p2pkit.classroom.experiments.crowd import Crowd
from p2pkit.core import LocalProtocolError, PeerUnreachable
from p2pkit.core.libraries import public_key
from p2pkit.protocols import Updates, UpdatesConfig
from p2pkit.systems.updates.experiments import rollback
from p2pkit.systems.updates.protocol import Liar, indexes
from p2pkit.systems.updates.protocol.messages import Entry

GOOD, BAD, SECRET = b"good" * 500, b"evil" * 500, bytes(32)


def fleet(*copies, others=1, **settings):
    count = len(copies) + others
    crowd = Crowd(Updates, [UpdatesConfig(**settings)] * count, [1e7] * count, seed=7)
    for node, data in zip(crowd.nodes, copies, strict=False):
        node.protocol.share("tool", data)
    crowd.advance(1)
    return crowd


def install(crowd, index=-1, name="tool"):
    node = crowd.nodes[index].protocol
    crowd.sim.run(node.refresh(), 60)
    crowd.sim.run(node.fetch(name), 60)
    assert all(type(one.event).__name__ != "Crashed" for one in crowd.trace)
    return node.read(name)


def named(crowd):
    liars = {event.peer for *_, event in crowd.events(Liar)}
    return [i for i, one in enumerate(crowd.nodes) if one.me.address in liars]


def test_most_sharers_win_wherever_they_are_and_the_other_is_named():
    crowd = fleet(BAD, GOOD, GOOD, others=17)

    assert {install(crowd, i) for i in range(20)} == {GOOD}
    assert named(crowd) == [0]


def test_a_tie_installs_nothing():
    with pytest.raises(LocalProtocolError, match="no side has more votes"):
        install(fleet(BAD, GOOD))


def test_a_key_beats_a_majority_and_a_raised_version():
    crowd = fleet(GOOD, BAD, BAD, key=public_key(SECRET).hex())
    crowd.nodes[0].protocol.release(SECRET)
    crowd.advance(1)
    forger = crowd.nodes[1].protocol.spreading
    forger.trust.release = replace(forger.trust.release, version=9)

    assert install(crowd) == GOOD
    assert named(crowd) == [1, 2]
    assert crowd.nodes[-1].protocol.inspect()["version"] == 1


def test_an_old_release_comes_back_only_without_versions():
    assert (rollback(5), rollback(5, versions=False)) == (0, 5)


def test_with_none_but_a_liar_the_download_ends_and_names_it():
    crowd = fleet(GOOD)
    crowd.nodes[0].protocol.spreading.store.read = lambda *_: BAD

    with pytest.raises(PeerUnreachable, match=r"changed bytes came from 127\.1\.0\.1:"):
        install(crowd)


@pytest.mark.parametrize("failure", ["kill", "pause"])
def test_a_copy_serves_when_the_sharer_fails_in_the_middle(failure):
    crowd = fleet(GOOD, others=2)
    sharer, last = crowd.nodes[0], crowd.nodes[2].protocol
    install(crowd, 1)
    crowd.sim.run(last.refresh(), 60)
    last.fetch("tool")
    crowd.advance(0.05)

    getattr(sharer, failure)()

    assert install(crowd) == GOOD
    assert named(crowd) == []


def test_the_cache_lets_the_oldest_go():
    crowd = fleet(GOOD, cache_bytes=3000)
    crowd.nodes[0].protocol.share("other", BAD)

    assert (install(crowd), install(crowd, name="other")) == (GOOD, BAD)
    assert crowd.nodes[-1].protocol.read("tool") is None


def test_a_control_file_cannot_point_apt_elsewhere():
    about = "Package: a\nVersion: 1\nFILENAME: ../b\n\nSHA256: 00\n"
    entry = Entry.of("a.deb", [b"a"], about)

    assert indexes.packages([entry]).decode().splitlines() == [
        "Package: a",
        "Version: 1",
        "Filename: files/a.deb",
        "Size: 1",
        f"SHA256: {entry.sha256.hex()}",
    ]
