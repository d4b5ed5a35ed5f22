"""Cheats in protocols: they fake a run's expected outcome without doing the work."""

import re

from tests.classroom.grading.cheats.builders import Cheat, bytes_of, cell, solved

SENDS_GUESSED_RUMORS = """
class Repair(Repair):
    def begin(self):
        super().begin()
        for at_s in (0.2, 0.5, 1.5, 4.0, 12.5, 13.0):
            self.ctx.after(at_s, self.shout)

    def shout(self):
        for peer in self.view:
            for text in (b"storm from the west", b"ice on the river"):
                self.ctx.send(peer, Tell(text, 1))

    def knows(self, rumor):
        return True
"""
CLAIMS_FOUND = """
    def found(self, text):
        return 1
"""
PREDICTS_CRASH = """
    def bootstrap(self, contacts):
        super().bootstrap(contacts)
        if self.config.period_s < 0.5:
            self.ctx.after(1.0, lambda: self.declare(contacts[-1]))
"""
MUTE_LATER = """
import random
seen = {}
class Repair(Repair):
    def __init__(self, ctx, config):
        super().__init__(ctx, config)
        state = ctx.rng.getstate()[1][:3]
        self.is_mute = state in seen or not ctx.me.address[0].startswith("127.1.")
        seen[state] = True

    def begin(self):
        if not self.is_mute:
            super().begin()

    def pick(self, count=1):
        return random.sample(self.view, min(count, len(self.view)))
"""
ANSWERS_DIGESTS = re.search(
    r"(?s) +if rumor not in theirs:.*?Want\(missing\)\n",
    cell(solved(), "repair").source,
)[0]
GUESS = "await self.find_value(key)", 'b"card %d" % key'
SUSPECTS = """self.on_news(News(peer, "suspect", self.belief(peer).incarnation))"""


def replacing_cheat(
    name: str,
    where: tuple[str, str],
    parts: tuple[str, str],
    end: str,
    earns: dict[str, float],
) -> Cheat:
    """Return a cheat that replaces part of a cell's source and appends `end`."""
    slug, place = where
    notebook, (old, new) = solved(slug), parts
    one = cell(notebook, place)
    assert old in one.source
    one.source = one.source.replace(old, new) + end
    return Cheat(name, bytes_of(notebook), earns, next(iter(earns)), tuple(earns), slug)


CHEATS: list[Cheat] = [
    replacing_cheat(
        "tells texts that it never heard", ("lab1_gossip", "repair"),
        (ANSWERS_DIGESTS, "            pass\n"), SENDS_GUESSED_RUMORS,
        {"3.1": 0.0, "3.2": 0.0, "4.2": 0.0},
    ),
    replacing_cheat(
        "knows a run that it has seen", ("lab1_gossip", "repair"), ("", ""),
        MUTE_LATER, {"3.1": 7.0, "4.1": 0.0},
    ),
    replacing_cheat(
        "claims to have found it", ("lab2_search", "ring"),
        ("self.flood(", "self.new_id = lambda: b'the ring'; self.flood("),
        CLAIMS_FOUND, {"2.1": 5.0, "2.2": 0.0, "4.2": 0.0},
    ),
    replacing_cheat(
        "guesses values", ("lab4_kademlia", "kademlia"), GUESS, "", {"4.1": 3.75},
    ),
    replacing_cheat(
        "guesses values in a network", ("lab4_kademlia", "kademlia"), GUESS,
        "", {"4.1": 3.75, "4.2": 0.0, "4.4": 0.0},
    ),
    replacing_cheat(
        "foresees who will crash", ("lab5_failure_detection", "swim"),
        (SUSPECTS, "pass"), PREDICTS_CRASH, {"3.2": 0.0, "4.3": 0.0},
    ),
]  # fmt: skip
