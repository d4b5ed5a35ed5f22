"""Resolving a name to content and distributing it to a fleet, in virtual time."""

import pytest
from msgspec.structs import replace

from p2pkit.classroom.experiments.crowd import UploadNetwork
from p2pkit.core import LocalProtocolError, PeerUnreachable
from p2pkit.core.libraries import public_key
from p2pkit.protocols import Updates, UpdatesConfig
from p2pkit.systems.updates.experiments import rollback
from p2pkit.systems.updates.protocol import Liar, indexes
from p2pkit.systems.updates.protocol.messages import Entry

GOOD, BAD, SECRET = b"good" * 500, b"evil" * 500, bytes(32)


def fleet(*copies, others=1, **settings):
    count = len(copies) + others
    crowd = UploadNetwork(
        Updates, [UpdatesConfig(**settings)] * count, [1e7] * count, seed=7
    )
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


def reported_liars(crowd):
    liars = {event.peer for *_, event in crowd.events(Liar)}
    return [i for i, one in enumerate(crowd.nodes) if one.me.address in liars]


@pytest.mark.essential
def test_majority_content_wins_and_the_dissenter_is_reported():
    crowd = fleet(BAD, GOOD, GOOD, others=17)

    assert {install(crowd, i) for i in range(20)} == {GOOD}
    assert reported_liars(crowd) == [0]


def test_tied_vote_on_package_content_installs_nothing():
    with pytest.raises(LocalProtocolError, match="no side has more votes"):
        install(fleet(BAD, GOOD))


def test_signed_release_beats_a_majority_and_a_forged_version():
    crowd = fleet(GOOD, BAD, BAD, key=public_key(SECRET).hex())
    crowd.nodes[0].protocol.release(SECRET)
    crowd.advance(1)
    forger = crowd.nodes[1].protocol.spreading
    forger.trust.release = replace(forger.trust.release, version=9)

    assert install(crowd) == GOOD
    assert reported_liars(crowd) == [1, 2]
    assert crowd.nodes[-1].protocol.inspect()["version"] == 1


def test_version_numbers_prevent_a_rollback_attack():
    assert (rollback(5), rollback(5, versions=False)) == (0, 5)


def test_download_fails_and_reports_its_only_source_if_corrupt():
    crowd = fleet(GOOD)
    crowd.nodes[0].protocol.spreading.store.read = lambda *_: BAD

    with pytest.raises(PeerUnreachable, match=r"changed bytes came from 127\.1\.0\.1:"):
        install(crowd)


@pytest.mark.parametrize("failure", ["kill", "pause"])
def test_download_continues_from_a_replica_when_the_source_fails(failure):
    crowd = fleet(GOOD, others=2)
    sharer, last = crowd.nodes[0], crowd.nodes[2].protocol
    install(crowd, 1)
    crowd.sim.run(last.refresh(), 60)
    last.fetch("tool")
    crowd.advance(0.05)

    getattr(sharer, failure)()

    assert install(crowd) == GOOD
    assert reported_liars(crowd) == []


def test_cache_evicts_the_oldest_file():
    crowd = fleet(GOOD, cache_bytes=3000)
    crowd.nodes[0].protocol.share("other", BAD)

    assert (install(crowd), install(crowd, name="other")) == (GOOD, BAD)
    assert crowd.nodes[-1].protocol.read("tool") is None


def test_debian_control_file_cannot_redirect_apt_to_another_file():
    about = "Package: a\nVersion: 1\nFILENAME: ../b\n\nSHA256: 00\n"
    entry = Entry.of("a.deb", [b"a"], about)

    assert indexes.render_packages([entry]).decode().splitlines() == [
        "Package: a",
        "Version: 1",
        "Filename: files/a.deb",
        "Size: 1",
        f"SHA256: {entry.sha256.hex()}",
    ]
