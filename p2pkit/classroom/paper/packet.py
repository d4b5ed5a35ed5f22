"""A problem on encapsulation: what some packets cost on the wire."""

from p2pkit.classroom.paper.problem import OpenQuestion, Part, Problem
from p2pkit.classroom.paper.runs import LETTERS, Run, by_id
from p2pkit.classroom.pictures import diagrams
from p2pkit.core import Rng
from p2pkit.core.guide import Sent
from p2pkit.observe.capture.encapsulation import PAYLOAD
from p2pkit.textbook.converged import fill_buckets
from p2pkit.textbook.kademlia import Answer, Kademlia, KademliaConfig, Store

COPIES = range(3, 8)
VALUE_BYTES = range(100, 900)

EFFORT = "packets of 2 sizes, each with 3 headers"

WHY = OpenQuestion(
    "Why does UDP suit these requests better than TCP, and what must the DHT then do?",
    [
        "TCP needs a connection for a single exchange, or: its header is longer.",
        "It must handle loss itself: match replies, time out, retry or ask another.",
    ],
)


def store(rng: Rng) -> Problem | None:
    """Return the problem of storing a random value, if that takes two sizes."""
    copies = rng.choice(COPIES)
    run = Run(Kademlia, KademliaConfig(k=copies), rng)
    for name in LETTERS[: 2 * copies]:
        run.add(name)
    fill_buckets(by_id(run.nodes.values()))
    value = rng.randbytes(rng.choice(VALUE_BYTES))
    run.finish(run.nodes[LETTERS[0]].put(value))
    requests = run.of_type(Store)
    replies = [run.reply_to(request, Answer) for request in requests]
    sizes = [message.wire_bytes for message in (*requests, *replies)]
    if len(requests) != copies or len(set(sizes)) != 2:
        return None
    request = requests[0]
    reply = replies[0]
    headers = {name: size for name, size in request.layers.items() if name != PAYLOAD}
    request_header, reply_header = rng.sample(["IPv4", "UDP"], 2)
    boxes = [
        (f"{name} header\n{size} bytes", 1, "gray") for name, size in headers.items()
    ]
    return Problem(
        "Packets on the wire",
        f"A node of a DHT stores a value at {copies} peers. It sends each peer one "
        f"request, whose {request_header} header gives a length of "
        f"{_length(request, request_header)} bytes. Each peer sends one reply, whose "
        f"{reply_header} header gives a length of {_length(reply, reply_header)} "
        "bytes.",
        [
            "Each message travels once, in one frame with the layers shown below.",
            "The length in an IPv4 or a UDP header counts that header and all that "
            "follows it.",
            "A frame's cost on the wire is its headers and its payload. Ignore "
            "Ethernet's preamble, checksum and padding.",
        ],
        diagrams.fields([*boxes, (PAYLOAD, 2, "white")], width=560),
        [
            Part("How many bytes of one request are payload?", [len(request.data)]),
            Part(
                "How many bytes do all requests and replies cost on the wire, "
                "together?",
                [sum(sizes)],
            ),
        ],
        WHY,
        [
            _explain("request", request, request_header),
            _explain("reply", reply, reply_header),
            f"Together that is {copies} \N{MULTIPLICATION SIGN} ({request.wire_bytes} "
            f"+ {reply.wire_bytes}) = {sum(sizes)} bytes.",
        ],
    )


def _length(packet: Sent, header: str) -> int:
    """Return the length in a packet's IPv4 or UDP header."""
    udp_length = packet.layers["UDP"] + len(packet.data)
    return udp_length if header == "UDP" else packet.layers["IPv4"] + udp_length


def _explain(kind: str, packet: Sent, header: str) -> str:
    length = _length(packet, header)
    payload = len(packet.data)
    return (
        f"A {kind} has {length} - {length - payload} = {payload} bytes of payload, and "
        f"costs {payload} + {packet.wire_bytes - payload} = {packet.wire_bytes} bytes "
        "with all headers."
    )
