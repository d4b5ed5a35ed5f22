"""eDonkey's peers and server in virtual time."""

import random
from unittest.mock import ANY

import pytest

from p2pkit.core import LocalProtocolError, PeerUnreachable, RemoteProtocolError
from p2pkit.sim import Simulation
from p2pkit.systems.edonkey.protocol import (
    Ed2kLink,
    Ed2kServer,
    Edonkey,
    EdonkeyConfig,
    PartCorrupt,
    PartVerified,
    link_of,
)
from p2pkit.systems.edonkey.protocol import messages as m
from p2pkit.systems.edonkey.protocol.download import PartialPart
from p2pkit.systems.edonkey.protocol.files import File, MemoryStore
from p2pkit.systems.edonkey.trial import TRIAL
from tests.support.sizes import large
from tests.systems.edonkey.helpers import samples

SERVER, PART = ("127.1.0.1", 4661), 1000
DATA = random.Random(1).randbytes(8500)


class Net:
    def __init__(self, **settings):
        self.records, self.settings = [], {"part_bytes": PART} | settings
        self.sim = Simulation(seed=1, on_record=self.records.append)
        config = EdonkeyConfig(**self.settings)
        self.server = self.sim.add("server", Ed2kServer, SERVER, config=config)

    def peer(self, via=SERVER, **settings):
        host = f"127.1.0.{len(self.sim.nodes) + 1}"
        config = EdonkeyConfig(**self.settings | settings)
        peer = self.sim.add(host, Edonkey, (host, 4662), config=config).protocol
        self.run(peer.bootstrap([via]))
        return peer

    def source(self, data=DATA, name="a song.mp3", **settings):
        peer = self.peer(**settings)
        self.link = peer.share(name, data)
        self.sim.advance(1)
        return peer

    def run(self, operation):
        return self.sim.run(operation, 5000)

    def events(self, kind):
        return [one.event for one in self.records if isinstance(one.event, kind)]


@pytest.mark.parametrize("size", [0, 1, PART - 1, PART, PART + 1, 3 * PART])
def test_a_file_is_found_and_downloaded(size):
    net = Net()
    owner = net.source(DATA[:size])
    peer = net.peer(via=owner.ctx.me.address)  # learns the server from it

    (hit,) = net.run(peer.search("SONG"))

    assert (hit.link, hit.sources) == (net.link, 1)
    assert net.run(peer.download(hit.link)) == DATA[:size]


def test_block_requested_repeatedly_is_sent_once():
    net, data = Net(part_bytes=9_728_000), DATA * 100
    owner = net.source(data, max_upload=1e6)

    assert net.run(net.peer().download(net.link)) == data
    assert owner.inspect()["uploaded_bytes"] == len(data)


def test_a_low_id_is_reached_by_callback_but_not_from_another_low_id():
    net = Net()
    owner = net.source(firewalled=True)
    with pytest.raises(PeerUnreachable, match="low ids"):
        net.run(net.peer(firewalled=True).download(net.link))
    peer = net.peer()

    assert net.run(peer.download(net.link)) == DATA
    assert (owner.session.id, peer.session.id) == (1, m.high_id("127.1.0.4"))


def test_parts_come_from_all_sources_and_survive_the_loss_of_one():
    net = Net(max_upload=1000.0)
    for _ in range(3):
        net.source()
    download = net.peer().download(net.link)
    net.sim.advance(1.5)
    net.sim.nodes["127.1.0.2"].kill()

    assert net.run(download) == DATA
    assert len({one.source for one in net.events(PartVerified)}) == 3


def test_only_the_corrupt_part_is_refetched():
    net = Net()
    (file,) = net.source().files.values()
    file.store.write(2500, bytes([DATA[2500] ^ 1]))
    peer = net.peer()
    with pytest.raises(PeerUnreachable, match="does not match"):
        net.run(peer.download(net.link))
    healthy = net.source()
    before = sum(one.size_bytes for one in net.events(PartVerified))

    assert net.run(peer.download(net.link)) == DATA
    assert {one.part for one in net.events(PartCorrupt)} == {2}
    assert healthy.inspect()["uploaded_bytes"] == len(DATA) - before < len(DATA)


def test_download_reuses_already_stored_parts():
    net = Net()
    owner = net.source()
    file = File(Ed2kLink.parse(net.link), MemoryStore(DATA[:3500]), PART)

    net.run(net.peer().add_file(file))

    assert file.store.data == DATA
    assert owner.inspect()["uploaded_bytes"] == len(DATA) - 3000


def test_two_files_come_from_one_source():
    net = Net(max_upload=200.0)
    owner = net.source()
    other, peer = owner.share("other", DATA[::-1]), net.peer()
    both = [peer.download(net.link), peer.download(other)]

    assert [net.run(one) for one in both] == [DATA, DATA[::-1]]


@pytest.mark.essential
def test_peers_that_dial_each_other_at_once_keep_their_queue_positions():
    net = Net(max_upload=1000.0, slots=1)
    peers = [net.peer() for _ in range(4)]
    links = [one.share("file", DATA[i:]) for i, one in enumerate(peers)]
    net.sim.advance(1)
    downloads = [one.download(link) for one in peers for link in links]

    net.sim.advance(2 * 3 * len(DATA) / 1000)  # twice what the uplinks need

    assert all(one.done and one.result for one in downloads)


def test_server_failure_breaks_searches_but_not_transfers():
    net = Net(max_upload=100.0)
    net.source()
    peer = net.peer()
    download = peer.download(net.link)
    net.sim.advance(3)
    net.server.kill()

    assert net.run(download) == DATA
    with pytest.raises(PeerUnreachable, match="not logged in"):
        net.run(peer.search("song"))


def test_departed_peer_is_unindexed_and_its_download_fails():
    net = Net()
    net.source()
    net.sim.nodes["127.1.0.2"].kill()

    with pytest.raises(PeerUnreachable, match="knows no source"):
        net.run(net.peer().download(net.link))
    assert net.server.protocol.index == {}


@pytest.mark.parametrize("credits", [True, False])
def test_peer_with_credit_overtakes_a_longer_waiting_peer(credits):
    net = Net(slots=1, credits=credits, credit_bytes=100)
    giver, owner = net.source(), net.peer(max_upload=50.0)
    net.run(owner.download(net.link))
    links = [owner.share(str(i), bytes([i]) * 999) for i in range(3)]
    downloads = []
    for peer, link in zip([net.peer(), net.peer(), giver], links, strict=True):
        downloads.append(peer.download(link))
        net.sim.advance(0.5)
    # While those use the only slot, a peer without credit queues, then one with it.
    late = [net.peer().download(owner.share("x", b"x" * 999))]
    net.sim.advance(1)
    generous = net.source(DATA[::-1], max_upload=1e6)
    net.run(owner.download(net.link))
    late.append(generous.download(owner.share("y", b"y" * 999)))

    net.sim.run_until(lambda: any(one.done for one in late), 500)

    assert [one.done for one in late] == [not credits, credits]
    assert all(net.run(one) for one in downloads + late)


def test_disconnected_queued_peer_is_dialed_when_it_gets_a_slot():
    net = Net(slots=1, max_upload=100.0, retry_s=500.0)
    owner = net.source(DATA[:2500])
    other = owner.share("other", DATA[:900])
    net.peer().download(net.link)
    net.sim.advance(1)
    peer = net.peer()
    download = peer.download(other)
    net.sim.advance(1)
    assert list(owner.uploads.queue) == [peer.session.user]
    peer.ctx.close(owner.ctx.me.address)

    assert net.sim.run(download, 60) == DATA[:900]


def test_server_limits_the_files_offered_per_client():
    net = Net(max_files=2)
    peer = net.peer(max_files=3)
    for i in range(3):
        peer.share(f"song {i}", bytes(i))

    assert len(net.run(peer.search("song"))) == 2
    with pytest.raises(LocalProtocolError, match="max_files"):
        peer.share("more", b"more")


@pytest.mark.parametrize("seed", [1, *map(large, range(2, 6))])
def test_10_000_mutated_messages_cause_no_crash_or_leaked_state(seed):
    net, rng = Net(queue_s=100.0), random.Random(seed)
    owner, server = net.source(), net.server.protocol
    wanted = link_of("wanted", DATA[:2500], PART)
    keys = (Ed2kLink.parse(net.link).hash, wanted.hash)
    frames = [Edonkey.codec.encode(one) for key in keys for one in samples(key)]
    stream, accepted = ("127.1.0.9", 50_000), 0
    login, hello = samples(wanted.hash)[:2]
    for _ in range(100):
        owner.download(str(wanted._replace(sources=(("127.1.0.9", 4662),))))
        for node, greeting in ((server, login), (owner, hello)):
            node.on_connected(stream)
            node.receive(stream, greeting)
            for _ in range(50):
                frame = bytearray(rng.choice(frames))
                for _ in range(rng.randint(1, 2)):
                    frame[rng.randrange(5, len(frame))] = rng.randrange(256)
                try:
                    node.receive(stream, Edonkey.codec.decode(bytes(frame)))
                    accepted += 1
                except RemoteProtocolError:
                    continue
            node.on_closed(stream)
    net.sim.advance(200)

    assert accepted > 2000
    assert (len(server.clients), len(server.index), len(owner.files)) == (1, 1, 1)
    assert not owner.downloads
    assert not owner.connections.by_stream
    assert not owner.uploads.queue | owner.uploads.slots
    assert net.run(net.peer().download(net.link)) == DATA


@pytest.mark.parametrize("seeds", [5, large(200)])
def test_edonkey_passes_its_fault_injection_trial(seeds):
    assert TRIAL.seeds(range(seeds), 1).outcome == "holds"


def test_a_peer_logs_in_again_after_it_has_dialed_a_contact_as_a_source():
    assert TRIAL.play(146).holds


def test_the_trial_fails_if_parts_are_not_verified(monkeypatch):
    class AnyDigest:
        def update(self, data): ...

        def digest(self):
            return ANY

    target = "p2pkit.systems.edonkey.protocol.download.PartialPart"
    monkeypatch.setattr(target, lambda offset: PartialPart(offset, AnyDigest()))

    assert TRIAL.play(0).outcome == "fails"
