"""A problem on Kademlia: given the routing tables, whom a lookup asks."""

from collections.abc import Iterator, Mapping

from p2pkit.classroom.paper.problem import OpenQuestion, Part, Problem
from p2pkit.classroom.paper.runs import Run, address_with_id, shuffled_names
from p2pkit.classroom.pictures.diagrams import Diagram
from p2pkit.core import Id, Rng
from p2pkit.core.description import expect
from p2pkit.textbook.guides import sentences
from p2pkit.textbook.guides.kademlia import next_to_ask
from p2pkit.textbook.guides.wording import listed
from p2pkit.textbook.kademlia import (
    ID_BITS,
    Answer,
    FindNode,
    Kademlia,
    KademliaConfig,
    contact_at,
)

BITS = 5
NODES = 12
K = 2
REQUESTS = 4

EFFORT = f"{REQUESTS} requests among {NODES} nodes with {BITS}-bit ids"

USUAL_KEPT = 1 / 3
"""The share that is kept of runs whose last two requests go to the result. Those are
three in four, so a student could guess it."""

WHY = OpenQuestion(
    "How does a lookup's cost change with 1,000 times the nodes, and why?",
    [
        "It grows with the logarithm of the size: by about ten requests at most.",
        "A node has a bucket for each distance, so each step gains a bit of the key.",
    ],
)

# Pixels of the id tree: between two leaves, and between two levels
LEAF_STEP = 38
LEVEL_STEP = 26


def lookup(rng: Rng) -> Problem | None:
    """Return the problem of a random lookup, if it takes `REQUESTS` requests."""
    key, *places = rng.sample(range(2**BITS), NODES + 1)
    ids = dict(zip(shuffled_names(NODES, rng), places, strict=True))
    distances = {name: ids[name] ^ key for name in ids}
    # From the other half of the tree, so that it is not among the closest itself
    asker = max(ids, key=distances.__getitem__)
    run = Run(Kademlia, KademliaConfig(k=K, alpha=1), rng)
    for name, place in ids.items():
        run.add(name, address_with_id(place, BITS))
    whole_key = Id(key << (ID_BITS - BITS))
    _fill_tables(run, rng)
    tables = {name: _contacts(run, name) for name in sorted(ids)}
    contacts = run.finish(run.nodes[asker].lookup(whole_key))
    asked = [request.target for request in run.of_type(FindNode)]
    if len(asked) != REQUESTS:
        return None
    result = [run.name_of(contact.address) for contact in contacts]
    if set(result) == set(asked[-K:]) and rng.random() > USUAL_KEPT:
        return None
    for tie in (1, -1):  # the classic mistake: subtracting in place of XOR
        by_difference = sorted(
            ids, key=lambda name: (abs(ids[name] - key), tie * ids[name])
        )
        route, closest = _work_out(asker, tables, by_difference)
        if route == asked or closest == set(result):
            return None
    return Problem(
        "A lookup in Kademlia",
        f"Node {asker} looks up the key {key:0{BITS}b}, with k = {K} and alpha = 1. "
        "Closest always means the least distance: a node's id XOR the key.",
        [
            f"{asker} knows its own contacts, and every node that a reply has named.",
            f"Of the {K} closest nodes that it knows, {asker} asks the closest that it "
            "has not asked yet, and waits for the reply. It never asks itself.",
            f"A node that is asked names the {K} of its contacts that are closest to "
            "the key. No message is lost, and the table below does not change.",
            f"The lookup ends when the {K} closest nodes that {asker} knows have both "
            "replied. They are its result.",
        ],
        _id_tree(ids),
        [
            Part(f"Which nodes does {asker} ask, in order? Leave out {asker}.", asked),
            Part("Which nodes are the result?", result, is_ordered=False),
        ],
        WHY,
        list(_explain(run, asker, tables[asker], distances)),
        [
            ("node", "id", "contacts"),
            *(
                (name, f"{ids[name]:0{BITS}b}", " ".join(tables[name]))
                for name in tables
            ),
        ],
    )


def _work_out(
    asker: str, tables: Mapping[str, list[str]], closest_first: list[str]
) -> tuple[list[str], set[str]]:
    """Return the route and the result of a reader who ranks the nodes in this order."""
    known = set(tables[asker])
    route: list[str] = []
    while True:
        closest = sorted(known - {asker}, key=closest_first.index)[:K]
        waiting = [name for name in closest if name not in route]
        if not waiting:
            return route, set(closest)
        route.append(waiting[0])
        known.update(sorted(tables[waiting[0]], key=closest_first.index)[:K])


def _fill_tables(run: Run, rng: Rng) -> None:
    """Give each bucket one random node of its range.

    With full buckets, nearly all lookups of this length take the same course.
    """
    everyone = [contact_at(run.address_of(name)) for name in run.nodes]
    for node in run.nodes.values():
        peers = [contact for contact in everyone if contact != node.ctx.me]
        rng.shuffle(peers)
        for peer in peers:
            node.buckets[(peer.id ^ node.ctx.me.id).bit_length() - 1] = [peer]


def _contacts(run: Run, name: str) -> list[str]:
    buckets = run.nodes[name].buckets
    return sorted(
        run.name_of(contact.address) for bucket in buckets for contact in bucket
    )


def _explain(
    run: Run, asker: str, contacts: list[str], distances: Mapping[str, int]
) -> Iterator[str]:
    known = {name: distances[name] for name in contacts}
    closest_first = sorted(known, key=known.__getitem__)
    yield f"{asker} knows {listed(f'{x} (d = {known[x]})' for x in closest_first)}."
    asked: list[str] = []
    for request in run.of_type(FindNode):
        peer = request.target
        expect(next_to_ask(known, asked) == peer, f"{peer} is not the closest node")
        asked.append(peer)
        reply = run.reply_to(request, Answer).message
        known |= {name: distances[name] for name in map(run.name_of, reply.peers)}
        answer = sentences.kademlia(peer, asker, reply, run.name_of)
        yield f"{asker} asks {peer}, the closest one left: d = {known[peer]}. {answer}"
    closest = sorted(known, key=known.__getitem__)[:K]
    yield f"The {K} closest known nodes, {listed(closest)}, have replied."


def _id_tree(ids: Mapping[str, int]) -> Diagram:
    """Draw the binary tree whose leaves are the nodes, as in the guide."""
    leaves = sorted(ids, key=ids.__getitem__)
    paths = {name: f"{ids[name]:0{BITS}b}" for name in leaves}

    def point(prefix: str) -> str:
        below = [
            index for index, leaf in enumerate(leaves) if paths[leaf].startswith(prefix)
        ]
        x = LEAF_STEP * (below[0] + below[-1] + 1) / 2
        return f"{x:.0f} {8 + LEVEL_STEP * len(prefix)}"

    shapes = []
    for name, path in paths.items():
        branch = "L".join(point(path[:depth]) for depth in range(BITS + 1))
        shapes.append(
            f'<path d="M{branch}" fill="none" stroke="#555"/>'
            f'<g transform="translate({point(path)})">'
            '<circle r="13" fill="#fff" stroke="#000"/>'
            f'<text y="5">{name}</text><text y="28" font-size="11">{path}</text></g>'
        )
    size = (LEAF_STEP * len(leaves), LEVEL_STEP * BITS + 44)
    return Diagram("".join(shapes), *size, "The nodes as leaves of the tree of ids")
