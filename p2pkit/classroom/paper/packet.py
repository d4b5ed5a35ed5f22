"""A problem on encapsulation: what some packets cost on the wire."""

from p2pkit.classroom.paper.problem import Part, Problem
from p2pkit.classroom.paper.runs import LETTERS, Run, by_id
from p2pkit.classroom.pictures import diagrams
from p2pkit.core import Rng
from p2pkit.observe.capture.encapsulation import PAYLOAD
from p2pkit.textbook.converged import fill_buckets
from p2pkit.textbook.kademlia import Answer, Kademlia, KademliaConfig, Store

COPIES = 3
VALUE_BYTES = range(100, 900)

EFFORT = f"{2 * COPIES} packets of two sizes, each with 3 headers"


def store(rng: Rng) -> Problem | None:
    """Return the problem of storing a random value, if `COPIES` peers get it."""
    run = Run(Kademlia, KademliaConfig(k=COPIES), rng)
    for name in LETTERS[: 2 * COPIES]:
        run.add(name)
    fill_buckets(by_id(run.nodes.values()))
    value = rng.randbytes(rng.choice(VALUE_BYTES))
    run.finish(run.nodes[LETTERS[0]].put(value))
    requests = run.of_type(Store)
    replies = [run.reply_to(one, Answer) for one in requests]
    sizes = [one.wire_bytes for one in (*requests, *replies)]
    if len(requests) != COPIES or len(set(sizes)) != 2:
        return None
    request = requests[0]
    reply = replies[0]
    headers = {name: size for name, size in request.layers.items() if name != PAYLOAD}
    ip_length = request.wire_bytes - headers["Ethernet"]
    udp_length = headers["UDP"] + len(reply.data)
    boxes = [
        (f"{name} header\n{size} bytes", 1, "gray") for name, size in headers.items()
    ]
    return Problem(
        "Packets on the wire",
        f"A node of a DHT stores a value at {COPIES} peers. It sends each peer one "
        f"request, whose IPv4 header gives a total length of {ip_length} bytes. Each "
        f"peer sends one reply, whose UDP header gives a length of {udp_length} bytes.",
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
        [
            f"A request's payload is {ip_length} - {headers['IPv4']} - "
            f"{headers['UDP']} = {len(request.data)} bytes.",
            f"A request costs {headers['Ethernet']} + {ip_length} = "
            f"{request.wire_bytes} bytes on the wire.",
            f"A reply costs {headers['Ethernet']} + {headers['IPv4']} + {udp_length} = "
            f"{reply.wire_bytes} bytes.",
            f"Together that is {COPIES} \N{MULTIPLICATION SIGN} ({request.wire_bytes} "
            f"+ {reply.wire_bytes}) = {sum(sizes)} bytes.",
        ],
    )
