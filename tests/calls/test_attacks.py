"""Injected packets as operations, against a class whose traffic follows from them."""

from collections import Counter
from random import Random

import pytest
from scapy.layers.inet import IP, TCP, UDP
from scapy.packet import Raw

from p2pkit import measure_cost
from p2pkit.attacks.spoofing import Forged
from p2pkit.core import (
    ForbiddenTarget,
    Message,
    MsgpackCodec,
    Protocol,
    RemoteProtocolError,
)
from p2pkit.core.driver import framing_of
from p2pkit.observe.frames import Scene
from p2pkit.scenes.director import director
from p2pkit.textbook import Rumor
from p2pkit.view.model.route import route_of
from p2pkit.view.render.operation.figure import draw_figure
from tests.calls.summaries import final_report, watched
from tests.support.private_network import needs_private_network

HEADER_BYTES = 14 + 20 + 8
ON_SOCKETS = [pytest.mark.sockets, pytest.mark.slow]
HOST = pytest.param({"processes": 2}, marks=ON_SOCKETS, id="host")
SHARED = pytest.param(
    {"processes": 1, "addresses": "shared"}, marks=ON_SOCKETS, id="shared"
)
PRIVATE = pytest.param(
    {"processes": 2, "network": "private"},
    marks=[*ON_SOCKETS, needs_private_network],
    id="private",
)
VIRTUAL = pytest.param({}, marks=pytest.mark.slow, id="virtual")


class Ask(Message, frozen=True):
    answers: int
    size_bytes: int
    is_valid: bool = True


class Answer(Message, frozen=True):
    data: bytes


class Beat(Message, frozen=True):
    pass


class Mirror(Protocol):
    """Answers as it is asked to, the last time from a timer, amid heartbeats."""

    codec = MsgpackCodec(Ask, Answer, Beat)

    def beat(self, peer):
        self.ctx.send(tuple(peer), Beat())
        self.ctx.after(0.05, lambda: self.beat(peer))

    def ask(self, peer):
        self.ctx.send(tuple(peer), Ask(1, 300))

    def receive(self, sender, message):
        if not isinstance(message, Ask):
            return
        if not message.is_valid:
            raise RemoteProtocolError("bad token")
        answer = Answer(bytes(message.size_bytes))
        for _ in range(message.answers - 1):
            self.ctx.send(sender, answer)
        if message.answers:
            self.ctx.after(0.02, lambda: self.ctx.send(sender, answer))


class StreamMirror(Mirror):
    carrier = "stream"


def wire_bytes(message):
    return HEADER_BYTES + len(Mirror.codec.encode(message))


def crafted(source, to, payload):
    ports = UDP(sport=source[1], dport=to[1])
    return IP(src=source[0], dst=to[0]) / ports / Raw(payload)


def random_attack(cluster, seed):
    """Return (claimed node, receiver, message) for some packets, with repeats."""
    rng = Random(seed)
    attack = []
    for _ in range(rng.randint(1, 8)):
        claimed, receiver = rng.sample(list(cluster), 2)
        ask = Ask(rng.randint(0, 3), rng.randint(0, 900), rng.random() < 0.7)
        attack += [(claimed, receiver, ask)] * rng.randint(1, 2)
    return attack


def forge(cluster, attack):
    cluster.forge([Forged(a.address, b.address, ask) for a, b, ask in attack])


def drawn_route(cluster, summary):
    return draw_figure(summary, cluster.graph(), [], None, Scene()).wide_route


def expected_answers(attack):
    """Return the sender, the receiver and the size of each answer."""
    return [
        (receiver.name, claimed.name, wire_bytes(Answer(bytes(ask.size_bytes))))
        for claimed, receiver, ask in attack
        for _ in range(ask.answers * ask.is_valid)
    ]


@pytest.mark.parametrize("options", [VIRTUAL, HOST, SHARED, PRIVATE])
def test_summary_of_a_random_attack_has_its_claims_answers_drops_and_bytes(options):
    with watched(Mirror, 6, **options) as cluster:
        for seed in range(4 if options else 40):
            attack = random_attack(cluster, seed)
            forge(cluster, attack)
            summary = final_report(cluster).summary

            injected = [sent for sent in summary.messages if sent.source == "attacker"]
            assert [(sent.claimed, sent.target, sent.refusal) for sent in injected] == [
                (claimed.name, receiver.name, "" if ask.is_valid else "bad token")
                for claimed, receiver, ask in attack
            ]
            answers = expected_answers(attack)
            assert Counter(answers) == Counter(
                (sent.source, sent.target, sent.arrived_bytes)
                for sent in summary.forward
                if sent.is_answer
            )
            sent_bytes = sum(wire_bytes(ask) for *_, ask in attack)
            reflected_bytes = sum(size for *_, size in answers)
            assert summary.cost.wire_bytes == sent_bytes + reflected_bytes
            assert f"({sent_bytes:,} bytes)" in summary.sentence
            factor = f"an amplification of {reflected_bytes / sent_bytes:,.2f}"
            assert (factor in summary.sentence) == bool(answers)
            is_dropped = not all(ask.is_valid for *_, ask in attack)
            assert ("dropped" in summary.sentence) == is_dropped
            assert not summary.is_lower_bound
            route = drawn_route(cluster, summary)
            for name in "attacker", *(victim for _, victim, _ in answers):
                assert f'data-node="{name}"' in route


@pytest.mark.parametrize("source", ["auto", "tap"])
@pytest.mark.parametrize("options", [HOST, SHARED, PRIVATE])
def test_cost_of_an_attack_has_its_packets_and_no_others(options, source, capsys):
    with watched(Mirror, 6, **options) as cluster:
        cluster[0].beat(cluster[1].address)
        attack = random_attack(cluster, 5)
        with measure_cost(cluster, source=source) as cost:
            for packet in attack:  # more calls than a loop has followed
                forge(cluster, [packet])

    sent = [wire_bytes(ask) for *_, ask in attack]
    reflected = [size for *_, size in expected_answers(attack)]
    assert len(sent) > 4
    assert not cost.is_lower_bound
    assert sorted(map(len, cost.packets.packets())) == sorted(sent + reflected)
    assert cost.wire_bytes == sum(sent + reflected)
    assert cost.attack.amplification == sum(reflected) / sum(sent) > 0
    assert capsys.readouterr().out.startswith(cost.attack.sentence)


def test_sentences_of_a_reflection_and_of_its_defense():
    with watched(Mirror, 4) as cluster:
        victim, *others = cluster
        forge(cluster, [(victim, node, Ask(1, 900)) for node in others])
        reflection = final_report(cluster)
        forge(cluster, [(victim, others[0], Ask(1, 900, False))])
        defense = final_report(cluster)

    query, answer = wire_bytes(Ask(1, 900)), wire_bytes(Answer(bytes(900)))
    assert reflection.summary.sentence == (
        f"The attacker sent 3 Ask messages ({3 * query} bytes) to n01, n02 and n03, "
        f"claiming the address of n00; n00 received 3 answers ({3 * answer:,} bytes), "
        f"an amplification of {answer / query:.2f}."
    )
    assert defense.summary.sentence == (
        f"The attacker sent 1 Ask message ({query} bytes) to n01, claiming the address "
        "of n00; n01 dropped 1 message (bad token); no answer arrived."
    )
    assert [row.text for row in route_of(reflection.summary).legend] == [
        "attacker",
        "forged, or caused by it",
        "answer to the claimed address",
    ]
    assert route_of(defense.summary).legend[-1].text == "dropped"
    assert [hop.caption for hop in defense.hops] == [
        "With the address of n00: attacker sends Ask to n01; n01 drops it (bad token)"
    ]


def test_answers_that_are_lost_amplify_nothing():
    with watched(Mirror, 3) as cluster:
        cluster.cut_link(0, 1)
        forge(cluster, [(cluster[0], node, Ask(1, 500)) for node in cluster[1:]])
        sentence = final_report(cluster).summary.sentence

    assert f"1 answer ({wire_bytes(Answer(bytes(500)))} bytes)" in sentence
    assert sentence.endswith("1 message did not arrive.")


def test_a_malformed_packet_is_dropped_and_a_forbidden_one_leaves_no_picture():
    with watched(Mirror, 2) as cluster:
        cluster.forge(crafted(*cluster.addresses, b"\xc1"))
        summary = final_report(cluster).summary
        (reason,) = cluster[1].counters.rejected
        cluster.kill(0)
        with pytest.raises(ForbiddenTarget):
            forge(cluster, [(cluster[0], cluster[1], Ask(1, 1))])

        assert director(cluster).latest_report().summary == summary
    assert "1 malformed message" in summary.sentence
    assert f"n01 dropped 1 message ({reason})" in summary.sentence


def test_a_forged_rumor_is_followed_through_its_rounds():
    with watched(Rumor, 12) as other, other.messages() as window:
        other[0].publish(b"a false rumor")
        final_report(other)
    with watched(Rumor, 12) as cluster:
        cluster.forge(crafted(*cluster.addresses[:2], window.flights[0].data))
        summary = final_report(cluster).summary
        assert 'data-node="attacker"' in drawn_route(cluster, summary)
        cluster.advance(60)
        sent = sum(tally.messages for tally in cluster.counters.sent.values())

    assert summary.reached > 6
    assert len(summary.messages) == 1 + sent
    assert summary.messages[0].role == "useful"


def test_the_attacker_does_not_take_the_name_of_a_node():
    with watched(Mirror, 2, topology=[("attacker", "bob")]) as cluster:
        forge(cluster, [(cluster["attacker"], cluster["bob"], Ask(1, 100))])
        summary = final_report(cluster).summary

    assert summary.origin == "attacker'"
    assert "; attacker received 1 answer" in summary.sentence


@pytest.mark.parametrize("options", [HOST, PRIVATE])
def test_a_replay_is_told_from_its_original(options):
    with watched(Mirror, 3, **options) as cluster:
        with measure_cost(cluster) as call:
            cluster[0].ask(cluster[1].address)
        with measure_cost(cluster) as replay:
            cluster.forge(call.packets[0][IP])
        summary = final_report(cluster).summary

    assert call.attack is None
    assert replay.wire_bytes == call.wire_bytes == summary.cost.wire_bytes
    assert [(sent.source, sent.claimed, sent.target) for sent in summary.messages] == [
        ("attacker", "n00", "n01"),
        ("n01", "", "n00"),
    ]


@pytest.mark.parametrize("options", [HOST, SHARED, PRIVATE])
def test_answers_to_a_bare_message_go_back_to_the_attacker(options):
    ask = Ask(2, 400)
    with watched(Mirror, 3, **options) as cluster:
        with measure_cost(cluster) as cost:
            cluster.send_packet(Raw(Mirror.codec.encode(ask)), node=1)
        summary = final_report(cluster).summary

    answer_bytes = 2 * wire_bytes(Answer(bytes(400)))
    assert not cost.is_lower_bound
    assert cost.wire_bytes == wire_bytes(ask) + answer_bytes
    assert cost.attack.amplification == 0
    assert summary.sentence.endswith(
        f"to n01 from its own address; 2 answers ({answer_bytes} bytes) went back to "
        "the attacker."
    )


class Forwarder(Mirror):
    """Also asks a peer, before it answers."""

    def forward_to(self, peer):
        self._peer = peer

    def receive(self, sender, message):
        if isinstance(message, Ask) and hasattr(self, "_peer"):
            self.ask(self._peer)
        super().receive(sender, message)


@pytest.mark.parametrize("options", [SHARED])
def test_a_bare_message_also_costs_what_it_causes_among_the_nodes(options):
    ask = Ask(3, 400)
    with watched(Forwarder, 2, **options) as cluster:
        cluster[1].forward_to(cluster[0].address)
        with measure_cost(cluster) as cost:
            cluster.send_packet(Raw(Mirror.codec.encode(ask)), node=1)

    with_attacker = wire_bytes(ask) + 3 * wire_bytes(Answer(bytes(400)))
    with_peer = wire_bytes(Ask(1, 300)) + wire_bytes(Answer(bytes(300)))
    assert cost.wire_bytes == with_attacker + with_peer


@pytest.mark.parametrize("options", [PRIVATE])
def test_send_packet_follows_a_spoofed_datagram_and_admits_to_a_raw_segment(options):
    with watched(Mirror, 3, **options) as cluster:
        payload = Mirror.codec.encode(Ask(1, 700))
        cluster.send_packet(crafted(*cluster.addresses[:2], payload))
        spoofed = final_report(cluster).summary
        cluster.send_packet(IP() / TCP(), node=1)
        raw = final_report(cluster).summary

    assert "claiming the address of n00; n00 received 1 answer" in spoofed.sentence
    assert raw.is_lower_bound
    assert "not counted" in raw.sentence


@pytest.mark.parametrize("options", [HOST])
def test_messages_on_a_stream_are_followed_and_dropped(options):
    wrap = framing_of(StreamMirror).start().wrap
    asks = [Ask(0, 0), Ask(0, 0, False)]
    with watched(StreamMirror, 2, **options) as cluster:
        frames = b"".join(wrap(Mirror.codec.encode(ask)) for ask in asks)
        with measure_cost(cluster) as cost:
            cluster.send_packet(Raw(frames), node=1)
        summary = final_report(cluster).summary
        cluster.send_packet(Raw(b"\xff" * 8), node=1)
        oversized = final_report(cluster).summary

    assert not cost.is_lower_bound
    assert [sent.refusal for sent in summary.messages] == ["", "bad token"]
    assert "n01 dropped 1 message (frame too large)" in oversized.sentence
