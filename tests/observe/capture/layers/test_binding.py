"""Port bindings take precedence over scapy's own, and unbinding removes them."""

import subprocess
import sys
from typing import Any

import pytest

from p2pkit.core import LocalProtocolError
from p2pkit.protocols import PROTOCOLS, Gnutella, Kademlia, Rumor, Swim

pytest.importorskip("scapy", reason="scapy is not installed: pip install scapy")

from scapy.layers.inet import IP, TCP, UDP
from scapy.packet import Packet, Raw

from p2pkit.observe.capture.layers import binding as b
from p2pkit.observe.capture.layers.krpc import KRPC
from p2pkit.observe.capture.layers.memberlist import Memberlist, MemberlistPing

PING = KRPC(q="ping", a={"id": 7})


def dissected(port: int, payload: Packet) -> Packet:
    return IP(bytes(IP() / UDP(sport=port, dport=40_000) / payload))


def test_binding_applies_to_source_and_destination_port() -> None:
    with b.bind([6881, 6882], Kademlia):
        answer = dissected(6882, PING)
        request = UDP(bytes(UDP(sport=40_000, dport=6881) / PING))
        other = dissected(6883, PING)

    assert answer[KRPC] == request[KRPC] == PING
    assert Raw in other


def test_binding_overrides_scapy_default_while_active() -> None:
    before = type(dissected(53, PING).payload.payload)

    with b.bind([53], Kademlia):
        assert KRPC in dissected(53, PING)

    assert before is type(dissected(53, PING).payload.payload) is not KRPC


def test_unbind_restores_payload_guesses_and_is_idempotent() -> None:
    before = [list(UDP.payload_guess), list(TCP.payload_guess)]
    bound = b.bind([6881], Kademlia)

    bound.unbind()
    bound.unbind()

    assert [UDP.payload_guess, TCP.payload_guess] == before


def test_highest_priority_scapy_binding_wins_on_a_shared_port() -> None:
    ping = MemberlistPing(SeqNo=1, Node="n01")
    with b.bind([6881], Swim) as swim, b.bind([6881], Kademlia):
        assert MemberlistPing not in dissected(6881, ping)
        swim.to_front()
        assert MemberlistPing in dissected(6881, ping)


def test_ports_can_be_added_to_a_binding() -> None:
    with b.bind([6881], Kademlia) as bound:
        bound.ports.add(6999)

        assert KRPC in dissected(6999, PING)


@pytest.mark.parametrize("protocol_class", PROTOCOLS.values(), ids=PROTOCOLS)
def test_every_builtin_protocol_has_layers(protocol_class: Any) -> None:
    layers = b.layers_of(protocol_class)

    assert issubclass(layers.datagram, Packet)
    assert issubclass(layers.stream, Packet)


def test_generated_layers_are_cached() -> None:
    assert b.layers_of(Rumor) == b.layers_of(Rumor)


class Wire:
    """A codec with no registered layers."""


class UnknownProtocol:
    codec = Wire()


def test_unknown_codec_raises_until_layers_are_registered(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(b, "_REGISTERED", {})

    with pytest.raises(LocalProtocolError, match="no scapy layer for Wire, which Unk"):
        b.layers_of(UnknownProtocol)

    b.register(Wire, b.Layers(Memberlist, Memberlist))
    assert b.layers_of(UnknownProtocol).stream is Memberlist


@pytest.mark.slow
def test_importing_the_layers_binds_nothing_and_loads_little() -> None:
    check = (
        "from scapy.layers.inet import TCP, UDP\n"
        "before = [list(UDP.payload_guess), list(TCP.payload_guess)]\n"
        "import p2pkit.observe.capture.layers.binding\n"
        "assert [UDP.payload_guess, TCP.payload_guess] == before\n"
        "import sys\n"
        "assert 'scapy.all' not in sys.modules\n"
    )

    assert subprocess.run([sys.executable, "-c", check]).returncode == 0


def test_gnutella_is_bound_to_streams_as_well() -> None:
    with b.bind([6346], Gnutella):
        packet = TCP(bytes(TCP(sport=6346) / b"GNUTELLA CONNECT/0.6\r\n\r\n"))

    assert packet.StartLine == b"GNUTELLA CONNECT/0.6"
