"""Dandelion and onion routing in virtual time, and what observers can infer."""

from math import log
from statistics import fmean

import pytest

from p2pkit import Cluster
from p2pkit.classroom.experiments.epidemics import GossipNetwork
from p2pkit.core import (
    Finished,
    LabError,
    LocalProtocolError,
    RemoteProtocolError,
    RequestTimeout,
    Rng,
)
from p2pkit.harness.zoo import BUGS, WHOLE, without
from p2pkit.observe.paths import hops_of, labels
from p2pkit.protocols.rumor import Learned, Rumor
from p2pkit.scenes.director import director
from p2pkit.systems.privacy import experiments as privacy
from p2pkit.systems.privacy import published as table
from p2pkit.systems.privacy.protocol import (
    Dandelion,
    Diffusion,
    Onion,
    Opened,
    Relayed,
    Stemmed,
    dandelion,
    layers,
)
from p2pkit.systems.privacy.protocol.directory import Key
from p2pkit.systems.privacy.protocol.onion import Cell, Receipt


def virtual(protocol, nodes=8, **settings):
    return Cluster(protocol, nodes, carrier="virtual", seed=7, **settings)


def relays(**settings):
    world = GossipNetwork(Onion, 6, 7, **settings)
    world.sim.advance(1)
    return world, *(one.protocol for one in world.nodes[:2])


def events(records, kind):
    return [one for one in records if isinstance(one.event, kind)]


def test_stem_route_is_stable_per_epoch_and_the_rumor_reaches_all():
    with virtual(Dandelion, 16, fluff_probability=0.0, epoch_s=100) as cluster:

        def stem(number):
            rumor = cluster[0].publish(b"%d" % number)
            cluster.advance(40)
            assert all(one.knows(rumor) for one in cluster.alive)
            return [x.node for x in cluster.trace.of(Stemmed) if x.event.what == rumor]

        first, second, _, next_epoch = map(stem, range(4))

    assert first == second != next_epoch
    assert len(first) > 2


def test_dandelion_source_never_broadcasts_and_messages_have_no_hop_count():
    world = GossipNetwork(Dandelion, 8, 7, fluff_probability=1.0)
    heard = []
    world.nodes[0].protocol.receive = lambda _, message: heard.append(message)
    world.nodes[0].protocol.publish(b"news")
    world.sim.advance(9)

    assert events(world.records, Learned)[0].node != "n0"
    assert {one.hops for one in heard} == {0}


def test_dandelion_stem_messages_beyond_the_limit_are_rejected(monkeypatch):
    monkeypatch.setattr(dandelion, "MAX_EMBARGOES", 1)
    node, other = GossipNetwork(Dandelion, 2, 7).nodes
    node.protocol.publish(b"one")

    with pytest.raises(LocalProtocolError, match="publish later"):
        node.protocol.publish(b"two")
    with pytest.raises(RemoteProtocolError, match="too many"):
        node.protocol.receive(other.me.address, dandelion.Stem(b"two"))


@pytest.mark.parametrize("message", [b"", b"\0\0", b"x" * layers.MAX_MESSAGE_BYTES])
def test_relays_see_only_adjacent_hops_and_padded_sizes(message):
    with virtual(Onion) as cluster:
        sender, to = cluster[0], cluster[1]
        hops = [sender.address, *sender.send(to.address, message), to.address]
        seen = [one.event for one in cluster.trace.of(Relayed)]

        assert to.inspect()["inbox"] == [message]
    assert len(set(hops)) == 5
    assert [(x.previous, x.next) for x in seen] == [*zip(hops, hops[2:], strict=False)]
    assert [x.size_bytes for x in seen] == [
        privacy.ENTRY_BYTES,
        725,
        privacy.EXIT_BYTES,
    ]


def test_onion_routed_rumor_starts_at_another_node_and_reaches_all_nodes():
    with virtual(Onion) as cluster:
        rumor = cluster[0].publish(b"news")
        cluster.advance(10)

        assert all(one.knows(rumor) for one in cluster.alive)
        assert cluster.trace.of(Learned)[0].node != "n00"


def test_guard_is_reused_unless_it_is_the_destination():
    with virtual(Onion) as cluster:
        sender, others = cluster[0], cluster.addresses[1:]
        guard = sender.send(others[0], b"")[0]
        entries = {to: sender.send(to, b"")[0] for to in others * 2}

    assert entries.pop(guard) != guard
    assert set(entries.values()) == {guard}


def test_dead_guard_is_reported_and_not_replaced():
    with virtual(Onion) as cluster:
        guard = cluster[0].send(cluster[1].address, b"")[0]
        cluster.kill(cluster.addresses.index(guard))

        with pytest.raises(RequestTimeout, match=f"no receipt .* {guard[0]}"):
            cluster[0].send(cluster[1].address, b"")
        assert cluster[0].inspect()["guards"] == [guard]


def test_a_guard_that_is_down_during_a_restart_is_not_replaced():
    with virtual(Onion) as cluster:
        sender, to = cluster[0], cluster[1].address
        guard = sender.send(to, b"")[0]
        cluster.pause(cluster.addresses.index(guard))
        cluster.kill(0)
        cluster.restart(0)
        cluster.advance(5)

        with pytest.raises(LocalProtocolError, match=f"the guard {guard[0]}"):
            sender.send(to, b"")
        cluster.resume(cluster.addresses.index(guard))
        cluster.advance(2)
        assert [sender.send(to, b"")[0]] == sender.inspect()["guards"] == [guard]


def test_onion_publisher_keeps_a_single_entry_guard():
    with virtual(Onion, 5) as cluster:
        for number in range(20):
            cluster[0].publish(b"%d" % number)

        assert len(cluster[0].inspect()["guards"]) == 1


@pytest.mark.parametrize("action", ["send", "publish"])
def test_path_shown_in_the_live_view_matches_the_onion_circuit(action):
    with virtual(Onion) as cluster:
        director(cluster).act(action, "n00")
        path = director(cluster).outcomes[-1].path
        hops = hops_of(path, named=labels(cluster.snapshot()))
        took = [one.node for one in cluster.trace.of(Relayed)]
        took = ["n00", *took, cluster.trace.of(Opened)[0].node]

    assert [(x.number, x.source, x.target, x.label) for x in hops] == [
        (at, took[at - 1], took[at], action) for at in (1, 2, 3, 4)
    ]


def test_unacknowledged_onion_send_is_traced_as_failed_with_no_hops():
    with virtual(Onion) as cluster:
        cluster.advance(1)
        cluster.kill(1)
        with pytest.raises(RequestTimeout):
            cluster[0].send(cluster[1].address, b"")

        assert [(x.event.ok, x.event.steps) for x in cluster.trace.of(Finished)] == [
            (False, ())
        ]


def test_publish_action_waits_for_the_embargo_and_skips_known_rumors():
    with virtual(Dandelion, embargo_s=21, stem_peers=1, delay_s=0.1) as cluster:
        cluster.link(loss=1.0)
        cluster[0].publish(b"lost")
        cluster.advance(1)

        assert "already knows" in director(cluster).act("publish", "n00", text="lost")
        cluster.link(loss=0.0)
        edges = cluster.graph().out_edges("n00", data="kind")
        cluster.kill(next(to for _, to, kind in edges if kind == "stem"))
        assert "reached all 7" in director(cluster).act("publish", "n00")


@pytest.mark.parametrize("protocol", [Diffusion, Dandelion, Onion, Rumor])
def test_publish_rejects_a_number_without_crashing(protocol):
    refused = pytest.raises(LocalProtocolError, match="body must be bytes or text")
    with virtual(protocol) as cluster, refused:
        cluster[0].publish(5)


def test_invalid_sends_raise_descriptive_errors():
    with virtual(Onion, 4) as few, virtual(Onion) as cluster:
        with pytest.raises(LocalProtocolError, match="start 5 nodes or more"):
            few[0].publish(b"")
        with pytest.raises(LocalProtocolError, match="another known relay"):
            cluster[0].send(cluster[0].address, b"")
        with pytest.raises(LocalProtocolError, match="513 bytes"):
            cluster[0].send(cluster[1].address, bytes(513))
        with pytest.raises(LocalProtocolError, match="message must be bytes or text"):
            cluster[0].send(cluster[1].address, 5)
        with pytest.raises(LocalProtocolError, match="each item of relays"):
            cluster[0].add_relays(cluster[1].address)


def test_a_relay_that_was_down_is_listed_once_it_responds():
    with virtual(Onion) as cluster:
        cluster.advance(1)
        cluster.pause(1)
        cluster.kill(0)
        cluster.restart(0)
        before = cluster[0].inspect()["relays"]
        cluster.resume(1)
        cluster.advance(2)

        assert (before, cluster[0].inspect()["relays"]) == (6, 7)


def test_rejects_tampered_truncated_or_wrongly_keyed_onions():
    rng = Rng(1)
    own, other = layers.KeyPair(rng), layers.KeyPair(rng)
    onion, _ = layers.wrap([own.public], layers.DELIVER, b"hello", rng)
    flipped = [
        onion[:at] + bytes([onion[at] ^ 0x80]) + onion[at + 1 :]
        for at in range(len(onion))
    ]
    unknown, _ = layers.wrap([own.public], b"?", b"hello", rng)

    for bad in (*flipped, onion[:-1], onion[:5], b"", bytes(len(onion)), unknown):
        with pytest.raises(RemoteProtocolError):
            layers.peel(own, bad)
    with pytest.raises(RemoteProtocolError):
        layers.peel(other, onion)


def test_a_replayed_onion_is_delivered_once():
    world, node, other = relays()
    onion, _ = layers.wrap([node.directory.public], layers.DELIVER, b"pay", Rng(1))
    node.receive(other.ctx.me.address, Cell(onion))

    with pytest.raises(RemoteProtocolError, match="replayed"):
        node.receive(other.ctx.me.address, Cell(onion))
    assert len(events(world.records, Opened)) == 1


def test_entry_guard_cannot_forge_a_delivery_receipt():
    world, node, other = relays()
    sending = node.send(other.ctx.me.address, b"hello")
    (guard,) = (one for one in world.nodes if one.me.address in node.guards)
    cells = []
    guard.protocol.receive = lambda _, message: cells.append(message.onion)
    world.sim.advance(1)
    proof = layers.encrypt(guard.protocol.peel(cells[0]).key, layers.BACK_NONCE, b"")

    with pytest.raises(RemoteProtocolError):
        node.receive(guard.me.address, Receipt(cells[0][:32], proof))
    assert not sending.done


def test_an_invalid_key_in_the_directory_fails_the_send():
    _, node, other = relays()
    node.receive(other.ctx.me.address, Key(bytes(32), wants_reply=False))

    with pytest.raises(RemoteProtocolError, match="key is invalid"):
        node.send(other.ctx.me.address, b"hello")


@pytest.mark.slow
@pytest.mark.parametrize("name", ["dandelion", "onion"])
def test_trial_passes_only_with_every_safeguard(name):
    assert WHOLE[name].seeds(2, 1).failed == []
    assert all(without(name, x).seeds(9, 1, stops=True).failed for x in BUGS[name])


def test_first_spy_source_estimator_works_on_a_plain_gossip_trace():
    with virtual(Rumor, 3, topology=[(0, 1), (1, 2)], forget="never") as cluster:
        rumor = cluster[0].publish(b"news")
        cluster.advance(10)

        assert privacy.blame(cluster.trace, {"n02"}) == {rumor: cluster[1].address}
        assert privacy.blame(cluster.trace, {"n01", "n02"})[rumor] == cluster[0].address


def test_rumor_still_spreading_is_not_mistaken_for_the_next(monkeypatch):
    monkeypatch.setattr(privacy, "LIMIT_S", 1.0)
    found = privacy.first_spy(7, Diffusion, 0.5, nodes=24, degree=12, delay_s=3)

    assert found.recall > 0.5


@pytest.mark.slow
def test_deanonymization_precision_on_a_line_graph_matches_the_closed_form():
    found = [privacy.line(seed, 0.3) for seed in range(5)]  # 10 %: 3 standard errors

    law = 0.3**2 * log(1 / 0.3) / 0.7
    assert fmean(one.precision for one in found) == pytest.approx(law, rel=0.1)


@pytest.mark.slow
def test_dandelion_beats_diffusion_at_the_cost_of_latency():
    plain, stems = (
        [privacy.first_spy(seed, kind, nodes=60) for seed in range(3)]
        for kind in (Diffusion, Dandelion)
    )
    fast, slow = (
        privacy.broadcast_cost(7, x, delay_s=0) for x in (Diffusion, Dandelion)
    )

    for measure in (0, 1):
        assert sum(x[measure] for x in stems) < 0.75 * sum(x[measure] for x in plain)
    assert fast.extra_bytes == 0 < slow.extra_bytes < 0.05 * slow.total_bytes
    assert fast.latency_s < slow.latency_s


@pytest.mark.slow
def test_guards_limit_the_share_of_exposed_users():
    fresh, kept = (privacy.circuits(7, 0.4, x, 25, nodes=20) for x in (False, True))

    assert fresh.exposed[-1] > 0.9
    assert 0 < kept.exposed[-1] < 0.75


@pytest.mark.slow
def test_onion_proxy_hides_most_lookups_but_swarm_members_are_visible():
    direct, hidden = (privacy.lookups(7, onion=x, nodes=30) for x in (False, True))

    assert hidden.exposed < direct.exposed / 2
    assert hidden.total_bytes > direct.total_bytes
    assert 8 * 300 < direct.total_bytes < 12 * 400  # 8 to 12 queries with replies
    assert privacy.swarm_census(7, nodes=24, members=8) == 1


@pytest.mark.parametrize("share", [-0.1, 1.0, 0.999, float("nan")])
def test_rejects_an_invalid_share_of_spies(share):
    with pytest.raises(LabError, match="give a share"):
        privacy.first_spy(7, spies=share, nodes=20)
    with pytest.raises(LabError, match="give a share"):
        table.rows(spies=share)


def failed_quantities(variant, **options):
    return {one.quantity for one in table.rows(variant, **options) if one.ok is False}


@pytest.mark.slow
def test_benchmark_fails_for_dandelion_without_a_stem_phase(monkeypatch):
    monkeypatch.setattr(Dandelion, "publish", Diffusion.publish)

    assert failed_quantities("diffusion", spies=0.3, runs=2) == {
        "Dandelion's precision",
        "Dandelion's recall",
    }


@pytest.mark.slow
def test_benchmark_fails_when_guards_are_not_reused(monkeypatch):
    monkeypatch.setattr(
        Onion,
        "_choose_path",
        lambda it, to: it.ctx.rng.sample([x for x in it._relays() if x != to], 3),
    )
    *_, with_guards = table.rows("circuits", runs=2)

    assert (with_guards.quantity, with_guards.ok) == ("users exposed", False)


def test_sampling_error_does_not_widen_a_strict_tolerance():
    assert table.StrictRow("", "", 1.2, 0.5, 1.0, gate=table.GATE_10PCT).ok is False
    assert table.StrictRow("", "", 1.09, 0.5, 1.0, gate=table.GATE_10PCT).ok


@pytest.mark.thorough
@pytest.mark.timeout(600)
@pytest.mark.parametrize("variant", table.VARIANTS)
def test_every_benchmark_result_is_within_tolerance(variant):
    assert failed_quantities(variant) == set()


def test_rejects_more_sources_or_members_than_the_network_has():
    with pytest.raises(LabError, match=r"rumors=5: .* 1 to 4"):
        privacy.broadcast_cost(1, nodes=4, degree=3)
    with pytest.raises(LabError, match="members=20: give 1 to 19"):
        privacy.swarm_census(1, nodes=20)
