"""What the playground offers: its listings, the edits that it suggests, its wheels."""

from pathlib import Path
from typing import Any, NamedTuple

from docs.playground import empty
from p2pkit.scenes.scenario import scenario_of
from p2pkit.textbook import chord, flooding, kademlia, random_walk, rumor
from p2pkit.view.sessions.guides import DEFAULT_SEED

WORKER_FILES = tuple(
    Path(__file__).with_name(f"{name}.py")
    for name in ("__init__", "catalog", "empty", "engine", "visitor")
)
"""The files that the browser needs beside the wheels, as ``docs.playground``."""

WHEELS = (
    "bencode2",
    "cloudpickle",
    "lazy-loader",
    "msgspec",
    "networkx",
    "numpy",  # imported only for a force-directed layout
    "typing_extensions",
)
"""The libraries that the browser needs, without those that they depend on."""


class Edit(NamedTuple):
    """A suggestion to replace `old`, which occurs once in the source, by `new`."""

    text: str
    old: str
    new: str


class Choice(NamedTuple):
    """A listing that a visitor can edit."""

    title: str
    kind: Any  # the protocol class
    source: str
    edits: tuple[Edit, ...]
    seed: int = DEFAULT_SEED

    @property
    def scenario(self) -> str:
        """The lines that a run executes, unless the visitor edits them."""
        return scenario_of(self.kind)


def _source(module: Any) -> str:
    return Path(module.__file__).read_text("utf-8")


CHOICES = {
    "kademlia": Choice(
        "Kademlia",
        kademlia.Kademlia,
        _source(kademlia),
        (
            Edit(
                "Sort by numeric distance instead of XOR. Do lookups still end at the "
                "right nodes?",
                "contact.id ^ key)",
                "abs(contact.id - key))",
            ),
            Edit(
                "Keep only one request in flight, not three. What happens to the "
                "time that a lookup takes?",
                "alpha: int = 3",
                "alpha: int = 1",
            ),
            Edit(
                "Store a value only at the closest node. Does get find it, and is that "
                "enough?",
                "key)[: self.config.k]\n        answers",
                "key)[:1]\n        answers",
            ),
        ),
    ),
    "chord": Choice(
        "Chord",
        chord.Chord,
        _source(chord),
        (
            Edit(
                "Route without fingers. Does a lookup still arrive, and at what cost?",
                "[*self.fingers, *self.successors]",
                "self.successors",
            ),
            Edit(
                "Try the known node that is farthest from the key first. Is the answer "
                "wrong, or only late?",
                "distance(node.id, key))",
                "-distance(node.id, key))",
            ),
            Edit(
                "Store a value only at the last successor in the list. Can get still "
                "find it?",
                "successors[: self.config.replicas]",
                "successors[-1:]",
            ),
        ),
    ),
    "gossip": Choice(
        "Gossip",
        rumor.Rumor,
        _source(rumor),
        (
            Edit(
                "Lose interest after one unnecessary contact. How many nodes hear the "
                "rumor?",
                "k: int = 2",
                "k: int = 1",
            ),
            Edit(
                "Always tell the first contact, not a random one. How far does the "
                "rumor get?",
                "self.ctx.rng.choice(self.contacts)",
                "self.contacts[0]",
            ),
            Edit(
                "Reply that every rumor is news. When do nodes stop?",
                "was_news=self.learned_in[rumor] == self._round()",
                "was_news=True",
            ),
        ),
    ),
    "flooding": Choice(
        "Flooding",
        flooding.Flooding,
        _source(flooding),
        (
            Edit(
                "Forward every copy of a query, not only the first. Do more copies "
                "find more?",
                "if query.id in self.came_from:\n"
                "            return\n"
                "        self.came_from[query.id] = sender",
                "self.came_from.setdefault(query.id, sender)",
            ),
            Edit(
                "Also send a query back to where it came from. Does it circle forever?",
                "sorted(self.links - {sender})",
                "sorted(self.links)",
            ),
            Edit(
                "Stop one hop earlier. What does that save, and what does it cost?",
                "if query.hops < query.ttl:",
                "if query.hops < query.ttl - 1:",
            ),
        ),
    ),
    "walks": Choice(
        "Random walks",
        random_walk.RandomWalk,
        _source(random_walk),
        (
            Edit(
                "Always step to the first neighbor, not a random one. Where do the "
                "walkers go?",
                "self.ctx.rng.choice(sorted(self.links))",
                "min(self.links)",
            ),
            Edit(
                "Check back at every step. Does the walk change, or only its cost?",
                "CHECK_EVERY = 4",
                "CHECK_EVERY = 1",
            ),
            Edit(
                "Send four times as many walkers. Is the cost four times as high?",
                "range(walkers)",
                "range(4 * walkers)",
            ),
        ),
    ),
    "empty": Choice(
        "Your own protocol",
        empty.Greeter,
        _source(empty),
        (
            Edit(
                "Pass a greeting on when it is new. How many messages does that take?",
                "        self.heard = message.text",
                "        if message.text != self.heard:\n"
                "            self.greet(message.text)\n"
                "        self.heard = message.text",
            ),
            Edit(
                "Remember who sent the greeting. How does the view draw an address?",
                "self.heard = message.text",
                "self.heard = message.text\n        self.heard_from = sender",
            ),
            Edit(
                "Make every node a contact of all others. Who hears the greeting now?",
                '"ring"  # who is in `self.contacts`: here, the two neighbors',
                '"complete"  # who is in `self.contacts`',
            ),
        ),
    ),
}
"""Every listing, by its name in a link."""
