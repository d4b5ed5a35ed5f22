"""The membership list, and the rules for which update overrides which state.

What it shows: only a member itself increments its incarnation number, so of two updates
the one with the higher incarnation is newer. At equal incarnations the worse state
wins; otherwise a suspicion could never override the alive state that it corrects. The
table `LEAST_LEAD` holds all of these rules.
Source: SWIM, section 4.2; unlike there, a dead member may come back with a higher
incarnation, as in memberlist, or a partition would never heal.
Read next: ``updates.py``.
"""

import enum
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Final

from p2pkit.core import Address, Contact, RemoteProtocolError, Rng
from p2pkit.protocols.swim.messages import Alive, Claim, Dead, Entry, Suspect


class State(enum.StrEnum):
    """A member's state in one node's membership list."""

    ALIVE = "alive"
    """No failed probe is known for its current incarnation."""

    SUSPECT = "suspect"
    """A probe failed; the member has until a timeout to refute the suspicion."""

    DEAD = "dead"
    """The suspicion timed out without a refutation."""

    LEFT = "left"
    """The member announced its own departure."""


STATES: Final = tuple(State)
"""The states, indexed by their numbers on the wire."""

LEAST_LEAD: Final[dict[type, dict[State, int]]] = {
    Alive: {State.ALIVE: 1, State.SUSPECT: 1, State.DEAD: 1, State.LEFT: 1},
    Suspect: {State.ALIVE: 0, State.SUSPECT: 1},
    Dead: {State.ALIVE: 0, State.SUSPECT: 0},
}
"""Minimum incarnation increase for an update to apply, by its type and the state."""

DRAWS_PER_MEMBER: Final = 4  # random draws per wanted member before a full scan


@dataclass(slots=True)
class Member:
    """One entry of the membership list."""

    name: str
    contact: Contact
    incarnation: int
    state: State
    changed_s: float
    meta: bytes = b""
    vsn: bytes = b""

    @property
    def address(self) -> Address:
        """The member's listening address."""
        return self.contact.address

    @property
    def is_up(self) -> bool:
        """Whether the member is alive or suspect, rather than dead or left."""
        return self.state is State.ALIVE or self.state is State.SUSPECT

    def entry(self) -> Entry:
        """Return the member's entry for a push/pull."""
        number = self.incarnation
        state = STATES.index(self.state)
        return Entry(self.name, self.address, self.meta, number, state, self.vsn)


def outweighs(claim: Claim, member: Member) -> bool:
    """Return whether an update overrides a member's current state."""
    lead = LEAST_LEAD[type(claim)].get(member.state)
    return lead is not None and claim.incarnation - member.incarnation >= lead


class Members:
    """The membership list: all other known members, by name and in random order."""

    def __init__(self, rng: Rng, limit: int) -> None:
        self.rng = rng
        self.limit = limit
        self.by_name: dict[str, Member] = {}
        self.order: list[Member] = []  # probe order
        self.per_address: Counter[Address] = Counter()  # number of members per address
        self.up = 0  # number of members that are alive or suspect

    def __iter__(self) -> Iterator[Member]:
        return iter(self.order)

    def add(self, member: Member) -> None:
        """Insert a member at a random position; if full, evict the longest dead."""
        if len(self.order) >= self.limit:
            gone = [other for other in self.order if not other.is_up]
            if not gone:
                raise RemoteProtocolError("too many members")
            self.forget(min(gone, key=lambda other: other.changed_s))
        self.by_name[member.name] = member
        self.order.insert(self.rng.randrange(len(self.order) + 1), member)
        self.per_address[member.address] += 1
        self.up += member.is_up

    def forget(self, member: Member) -> None:
        """Remove a member from the list."""
        del self.by_name[member.name]
        self.order.remove(member)
        self._release_address(member)
        self.up -= member.is_up

    def forget_before(self, oldest_s: float) -> None:
        """Remove the members that died or left before `oldest_s`."""
        for member in [m for m in self if not m.is_up and m.changed_s < oldest_s]:
            self.forget(member)

    def change(self, member: Member, state: State, number: int, now: float) -> None:
        """Set a member's state and incarnation number."""
        self.up += (state in (State.ALIVE, State.SUSPECT)) - member.is_up
        member.state = state
        member.incarnation = number
        member.changed_s = now

    def move(self, member: Member, address: Address) -> None:
        """Change a member's address."""
        self._release_address(member)
        member.contact = Contact(member.contact.id, address)
        self.per_address[address] += 1

    def sample(self, count: int, fits: Callable[[Member], bool]) -> list[Member]:
        """Return up to `count` random members that satisfy `fits`."""
        draws = DRAWS_PER_MEMBER * count
        picked = self.rng.choices(self.order, k=draws) if self.order else []
        chosen = [*{member.name: member for member in picked if fits(member)}.values()]
        if len(chosen) < count:
            fitting = [member for member in self.order if fits(member)]
            return self.rng.sample(fitting, min(count, len(fitting)))
        return chosen[:count]

    def _release_address(self, member: Member) -> None:
        self.per_address[member.address] -= 1
        if not self.per_address[member.address]:
            del self.per_address[member.address]
