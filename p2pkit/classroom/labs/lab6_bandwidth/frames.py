"""Synthetic packet captures, reproducible from a seed and built without a network."""

from collections.abc import Iterator
from typing import Any, NamedTuple

from p2pkit.core import Address, Id, Rng, format_address
from p2pkit.core.driver import seeded
from p2pkit.faults import Constant, Link, Plan
from p2pkit.observe.capture import synthesis
from p2pkit.protocols import Kademlia
from p2pkit.sim import Simulation

# Mainline DHT nodes exchange datagrams in virtual time, and one sequence of messages
# crosses a TCP connection. The traffic is wrapped in the frames that a tap on their
# sockets would have recorded.

OPERATION_TIMEOUT_S = 20.0

STREAM_MESSAGES = 9

MIN_FRAME_BYTES = 60
"""Minimum size of an Ethernet frame without its checksum; shorter ones are padded."""


class BuiltFrame(NamedTuple):
    """A frame, and the parts from which it was built."""

    frame: bytes
    parts: dict[str, Any]  # as `read_headers` returns them


def _build_frame(
    frame: bytes, protocol: str, source: Address, target: Address, data: bytes
) -> BuiltFrame:
    parts = {
        "protocol": protocol,
        "source": format_address(source),
        "destination": format_address(target),
        "ethernet": 14,
        "ip": 20,
        "transport": len(frame) - 34 - len(data),
        "data": data,
    }
    return BuiltFrame(frame, parts)


class _FrameTap:
    """A tap that turns each datagram into a frame."""

    sends = True
    hears = False

    def __init__(self) -> None:
        self.frames: list[BuiltFrame] = []

    def sent(self, node: Any, to: Address, message: Any, data: bytes) -> None:
        number = len(self.frames)
        frame = synthesis.datagram(node.me.address, to, data, number)
        self.frames.append(_build_frame(frame, "udp", node.me.address, to, data))

    def heard(self, node: Any, sender: Address, message: Any, data: bytes) -> None:
        raise NotImplementedError

    def lost(self, node: Any, peer: Address, data: bytes, reason: str) -> None:
        """Do nothing: a lost datagram was already recorded when it was sent."""


def address_of(number: int, seed: int) -> Address:
    """Return the address of a node in a capture; the seed determines the subnet."""
    return f"127.{1 + seed % 250}.{number}.1", PORT


def dht_frames(nodes: int, seed: int) -> list[BuiltFrame]:
    """Return the datagrams of a DHT whose nodes join, put a value and get it."""
    sim = Simulation(seed=seed, faults=Plan(link=Link(latency=Constant(0.01))))
    sim.tap = tap = _FrameTap()
    for number in range(nodes):
        sim.add(f"n{number:02}", Kademlia, address_of(number, seed))
    for number, node in enumerate(sim.nodes.values()):
        known = [address_of(0, seed)] if number else []
        sim.run(node.protocol.bootstrap(known), OPERATION_TIMEOUT_S)
    publisher, reader = (sim.nodes[f"n{n:02}"].protocol for n in (1, nodes - 1))
    key = sim.run(publisher.put(b"the tide is out"), OPERATION_TIMEOUT_S)
    sim.run(reader.get(key), OPERATION_TIMEOUT_S)
    infohash = Id.parse(seeded(seed, "infohash").randbytes(20))
    sim.run(publisher.announce(infohash, 6999), OPERATION_TIMEOUT_S)
    sim.run(reader.get_peers(infohash), OPERATION_TIMEOUT_S)
    return tap.frames


def stream_messages(rng: Rng) -> list[bytes]:
    """Return messages of widely varying lengths, including an empty one."""
    lengths = [0, 1, rng.randint(1500, 6000)]
    lengths += [rng.randint(2, 900) for _ in range(STREAM_MESSAGES - len(lengths))]
    rng.shuffle(lengths)
    return [rng.randbytes(length) for length in lengths]


def length_prefixed(messages: list[bytes]) -> bytes:
    """Return the messages as a stream, each with a four-byte length prefix."""
    return b"".join(len(message).to_bytes(4, "big") + message for message in messages)


def stream_frames(
    source: Address, target: Address, data: bytes
) -> Iterator[BuiltFrame]:
    """Yield the segments of a TCP connection that carries `data` in one direction."""
    stream = synthesis.Stream(is_begun=False)
    client: Address = (source[0], CLIENT_PORT)
    segments = [*synthesis.handshake(client, target)]
    for piece in synthesis.data_segments(client, target, data):
        segments += [piece, synthesis.Segment(target, client, synthesis.ACK)]
    segments += [
        synthesis.Segment(client, target, synthesis.FIN | synthesis.ACK),
        synthesis.Segment(target, client, synthesis.FIN | synthesis.ACK),
        synthesis.Segment(client, target, synthesis.ACK),
    ]
    for number, segment in enumerate(segments):
        frame = stream.segment(segment, number)
        yield _build_frame(frame, "tcp", segment.source, segment.target, segment.data)


def own_capture(parameters: Any) -> list[bytes]:
    """Return the frames of your own capture, in order: datagrams, then a stream.

    Pass ``lab.parameters``. They include your seed, so the frames are the same on every
    call.
    """
    return [built.frame for built in capture(parameters.dht_nodes, parameters.seed)]


def capture(nodes: int, seed: int) -> list[BuiltFrame]:
    """Return the frames of a capture with the given number of DHT nodes."""
    data = length_prefixed(stream_messages(seeded(seed, "stream")))
    ends = address_of(0, seed), address_of(1, seed)
    return [*dht_frames(nodes, seed), *stream_frames(*ends, data)]


def with_options(built: BuiltFrame, rng: Rng) -> BuiltFrame:
    """Return the frame with IP options added, which are rare but valid."""
    (frame, parts) = built
    words = rng.randint(1, 10)
    head = bytearray(frame[14:34])
    inside = frame[34:]
    head[0] = 0x40 | 5 + words
    head[2:4] = (len(frame) - 14 + 4 * words).to_bytes(2, "big")
    longer = frame[:14] + bytes(head) + b"\x01" * 4 * words + inside
    return BuiltFrame(longer, parts | {"ip": 20 + 4 * words})


def with_tcp_options(built: BuiltFrame, rng: Rng) -> BuiltFrame:
    """Return the TCP frame with additional option words in its header."""
    (frame, parts) = built
    extra = 4 * rng.randint(1, 5)
    end = 34 + parts["transport"]
    transport = parts["transport"] + extra
    head = bytearray(frame[:end])
    head[16:18] = (len(frame) - 14 + extra).to_bytes(2, "big")
    head[46] = transport // 4 << 4
    longer = bytes(head) + b"\x01" * extra + frame[end:]
    return BuiltFrame(longer, parts | {"transport": transport})


def with_padding(built: BuiltFrame, rng: Rng) -> BuiltFrame:
    """Return the frame with trailing padding, as Ethernet adds to short frames."""
    frame, parts = built
    extra = max(MIN_FRAME_BYTES - len(frame), rng.randint(1, 9))
    return BuiltFrame(frame + b"\xee" * extra, parts | {"ethernet": 14 + extra})


PORT = 6881
CLIENT_PORT = 40_000
