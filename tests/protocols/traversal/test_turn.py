"""The TURN relay follows RFC 8656 for any client input."""

import random

import pytest

from p2pkit.core import LocalProtocolError, Protocol, RemoteProtocolError
from p2pkit.protocols import Turn, TurnConfig
from p2pkit.protocols.traversal import stun
from p2pkit.protocols.traversal.stun import Attribute as A
from p2pkit.sim import Simulation

SERVER, PEER = ("192.0.2.1", 3478), ("192.0.2.3", 9)
UDP = {A.REQUESTED_TRANSPORT: 17 << 24}
KEY = stun.long_term_key("ann", "p2pkit", "secret")


class Listener(Protocol):
    codec = Turn.codec

    def receive(self, sender, message):
        self.heard.append(message)


class RelayHarness:
    """A relay, its client and a peer, in virtual time."""

    def __init__(self, **settings):
        self.sim, self.rng = Simulation(seed=7), random.Random(7)
        config = TurnConfig(user="ann", password="secret", **settings)
        self.server = self.sim.add("relay", Turn, SERVER, config=config)
        self.client = self.sim.add("client", Listener, ("192.0.2.2", 9)).protocol
        self.peer = self.client.ctx.bind(PEER, lambda *_: None)
        self.nonce = self.send(stun.Allocate.of(0, self.tid(), UDP)).get(A.NONCE)

    def tid(self):
        return stun.COOKIE + self.rng.randbytes(12)

    def heard(self):
        self.client.heard = []
        self.sim.advance(0.1)
        return self.client.heard[0] if self.client.heard else None

    def send(self, message):
        self.client.ctx.send(SERVER, message)
        return self.heard()

    def ask(self, method, values, key=KEY, tid=None, kind=stun.REQUEST):
        proof = {A.USERNAME: b"ann", A.REALM: b"p2pkit", A.NONCE: self.nonce}
        return self.send(method.of(kind, tid or self.tid(), proof | values, key))

    def allocate(self):
        return self.ask(stun.Allocate, UDP).address(A.XOR_RELAYED_ADDRESS)

    def from_peer(self, relayed):
        self.peer.send(relayed, b"hello")
        return self.heard()


@pytest.mark.parametrize(
    ("values", "key", "code"),
    [
        (UDP, b"wrong", 401),
        (UDP | {A.USERNAME: b"bob"}, KEY, 401),
        (UDP | {A.NONCE: b"old"}, KEY, 438),
        ({}, KEY, 400),
        (UDP | {0x0777: b""}, KEY, 420),
        ({A.REQUESTED_TRANSPORT: 6 << 24}, KEY, 442),
        (UDP | {A.REQUESTED_ADDRESS_FAMILY: 2 << 24}, KEY, 440),
        (UDP | {A.RESERVATION_TOKEN: bytes(8)}, KEY, 508),
        (UDP | {A.EVEN_PORT: b"\x80"}, KEY, 508),
    ],
)
def test_rejected_allocation_has_the_right_code_and_opens_no_socket(values, key, code):
    harness = RelayHarness(max_allocations=1)

    assert harness.ask(stun.Allocate, values, key).error == code
    assert harness.server.sockets == ()


def test_retransmitted_allocate_is_idempotent_and_a_second_one_fails():
    harness = RelayHarness()
    tid = harness.tid()

    first, again = (harness.ask(stun.Allocate, UDP, tid=tid) for _ in range(2))

    assert first == again
    assert (first.error, first.is_signed_with(KEY)) == (0, True)
    assert harness.ask(stun.Allocate, UDP).error == 437


def test_a_permission_lasts_five_minutes_and_an_allocation_ten():
    harness = RelayHarness()
    relayed = harness.allocate()
    assert harness.from_peer(relayed) is None

    harness.ask(stun.CreatePermission, {A.XOR_PEER_ADDRESS: (PEER[0], 1)})
    harness.sim.advance(298)
    assert harness.from_peer(relayed).get(A.DATA) == b"hello"
    harness.sim.advance(4)
    assert harness.from_peer(relayed) is None
    harness.sim.advance(300)
    assert harness.ask(stun.Refresh, {}).error == 437
    assert harness.server.sockets == ()


def test_channel_bindings_are_one_to_one():
    harness = RelayHarness()
    relayed = harness.allocate()
    tries = (0x4000, 9), (0x4000, 9), (0x4000, 8), (0x4001, 9), (0x3FFF, 7)

    codes = [
        harness.ask(
            stun.ChannelBind,
            {A.CHANNEL_NUMBER: n << 16, A.XOR_PEER_ADDRESS: (PEER[0], port)},
        ).error
        for n, port in tries
    ]

    assert codes == [0, 0, 400, 400, 400]
    assert harness.from_peer(relayed) == stun.ChannelData(0x4000, b"hello")


@pytest.mark.parametrize(
    ("host", "code"), [("127.0.0.9", 403), ("0.0.0.0", 403), ("2001:db8::1", 443)]
)
def test_rejects_permissions_for_local_or_wrong_family_addresses(host, code):
    harness = RelayHarness()
    harness.allocate()

    assert (
        harness.ask(stun.CreatePermission, {A.XOR_PEER_ADDRESS: (host, 9)}).error
        == code
    )


def test_relay_sockets_pause_and_close_with_their_node():
    harness = RelayHarness()
    relayed = harness.allocate()
    harness.ask(stun.CreatePermission, {A.XOR_PEER_ADDRESS: PEER})

    harness.server.pause()
    assert harness.from_peer(relayed) is None
    harness.server.resume()
    assert harness.heard().get(A.DATA) == b"hello"
    harness.server.kill()
    assert relayed not in harness.sim.scheduler.listeners


@pytest.mark.parametrize(
    ("refused", "error", "said"),
    [
        ("all", 401, "error 401"),
        ("changes", 420, "error 420"),
        ("all", 0, "without an address"),
    ],
)
def test_discovery_distinguishes_an_error_reply_from_a_timeout(refused, error, said):
    class Refusing(Turn):
        def receive(self, sender, message):
            if refused == "all" or message.get(A.CHANGE_REQUEST):
                self.ctx.send(sender, message.answer({}, error=error))
            else:
                seen = {A.XOR_MAPPED_ADDRESS: PEER, A.OTHER_ADDRESS: SERVER}
                self.ctx.send(sender, message.answer(seen))

    sim = Simulation(seed=7)
    sim.add("server", Refusing, SERVER)

    asked = sim.add("client", Turn, PEER).protocol.discover(SERVER)
    sim.advance(1)

    assert isinstance(asked.error, RemoteProtocolError)
    assert said in str(asked.error)


@pytest.mark.slow
def test_authenticated_random_requests_never_crash_the_relay():
    harness = RelayHarness(other="192.0.2.9:3479")
    rng = harness.rng

    for _ in range(2000):
        names = rng.sample(list(A), 3)
        values = {
            one: rng.choice([PEER, 0, rng.randbytes(rng.randrange(9))]) for one in names
        }
        harness.ask(
            rng.choice(list(stun.METHOD_NUMBERS)),
            UDP | values,
            kind=rng.choice([0, 0, 0x10, 0x110]),
        )

    assert harness.server.state == "alive"
    assert harness.server.counters.events > 1  # allocations came and went


@pytest.mark.parametrize(
    "settings", [{"user": "ann"}, {"other": "there"}, {"relay_host": "here"}]
)
def test_rejects_invalid_settings(settings):
    with pytest.raises(LocalProtocolError):
        TurnConfig.of(**settings)


def test_a_server_with_two_addresses_has_the_attributes_of_rfc_5780():
    harness = RelayHarness(other="192.0.2.9:3479")

    def bind(values):
        return harness.send(stun.Binding.of(stun.REQUEST, harness.tid(), values))

    assert bind({}).address(A.MAPPED_ADDRESS) == ("192.0.2.2", 9)
    assert bind({A.PADDING: b"x" * 64}).get(A.PADDING) == bytes(64)
    assert bind({A.PADDING: b"x" * 64, A.RESPONSE_PORT: 9 << 16}).error == 400
