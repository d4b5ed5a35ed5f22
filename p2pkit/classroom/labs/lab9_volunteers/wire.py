"""Messages, settings and the base class of the server of lab 9."""

from collections.abc import Sequence
from typing import Annotated, Any

from msgspec import Meta

from p2pkit.classroom.labs._protocol import LabProtocol
from p2pkit.core import Address, Context, Event, Message, MsgpackCodec, Rng, Settings
from p2pkit.harness import ProtocolSpec


class Ask(Message, frozen=True):
    """A request for work, from an idle host."""


class Task(Message, frozen=True):
    """An assignment of a work unit to a host."""

    unit: int


class Result(Message, frozen=True):
    """A host's value for a work unit, with the credit that it claims."""

    unit: int
    value: int
    claim: int = 10


class Accepted(Event, frozen=True):
    """The server accepted a value for a work unit."""

    unit: int
    value: int


class Config(Settings, frozen=True, kw_only=True):
    """Settings of the server."""

    units: Annotated[int, Meta(ge=1, le=1000)] = 10  # numbered from 0
    quorum: Annotated[int, Meta(ge=1, le=10)] = 2  # equal results needed per unit
    deadline_s: Annotated[float, Meta(gt=0.0)] = 3.0  # time allowed for a task


class Server(LabProtocol):
    """Base class for your servers: a project's bookkeeping, without its policies.

    Attributes
    ----------
    ctx, config : Context, Config
        As in other labs.
    given : dict of int to set of Address
        For each unit, the hosts that were ever assigned it.
    awaited : dict of int to set of Address
        For each unit, the hosts whose results are still awaited.
    votes : dict of int to dict of Address to Result
        For each unit, the counted result of each host.
    accepted : dict of int to int
        The accepted value of each decided unit.
    credit : dict of Address to int
        The credit that each host has earned.
    """

    codec = MsgpackCodec(Ask, Task, Result)
    Config = Config

    def __init__(self, ctx: Context, config: Any) -> None:
        super().__init__(ctx, config)
        units = range(config.units)
        self.given: dict[int, set[Address]] = {unit: set() for unit in units}
        self.awaited: dict[int, set[Address]] = {unit: set() for unit in units}
        self.votes: dict[int, dict[Address, Result]] = {unit: {} for unit in units}
        self.accepted: dict[int, int] = {}
        self.credit: dict[Address, int] = {}

    def bootstrap(self, contacts: Sequence[Address]) -> None:
        """Start each volunteer host's credit at zero."""
        super().bootstrap(contacts)
        self.credit = dict.fromkeys(contacts, 0)

    def receive(self, sender: Address, message: Any) -> None:
        """Handle a message, calling your `hand_out` and `take` as needed."""
        match message:
            case Ask():
                self.hand_out(sender)
            case Result(unit) if unit in self.votes:
                self.awaited[unit].discard(sender)
                self.take(sender, message)

    def give(self, unit: int, host: Address) -> None:
        """Send a task to a host, and record the assignment."""
        self.given[unit].add(host)
        self.awaited[unit].add(host)
        self.ctx.send(host, Task(unit))

    def accept(self, unit: int, value: int) -> None:
        """Accept a unit's value, emit `Accepted`, and call `pay`."""
        self.accepted[unit] = value
        self.ctx.emit(Accepted(unit, value))
        self.pay(unit)

    def assign(self, unit: int, hosts: int) -> None:
        """Assign a unit to the first `hosts` hosts; used by the checks."""
        for host in list(self.credit)[:hosts]:
            self.give(unit, host)

    def balances(self) -> list[int]:
        """Return the credit of each host, in order."""
        return list(self.credit.values())

    def take(self, host: Address, result: Result) -> None:
        """Count a host's result as a vote on its work unit's value (exercise 1)."""
        raise NotImplementedError

    def hand_out(self, host: Address) -> None:
        """Assign a task to a requesting host, if one is available (exercise 2)."""
        raise NotImplementedError

    def pay(self, unit: int) -> None:
        """Grant credit for a decided unit: exercise 3. Until then no host is paid."""


class Parameters(Settings, frozen=True, kw_only=True):
    """The parameters that differ per student."""

    hosts: int
    units: int
    quorum: int
    seed: int  # of the run that the questions are about


def draw(rng: Rng) -> Parameters:
    """Draw the parameters of one student."""
    return Parameters(
        hosts=rng.randint(12, 16),
        units=rng.randint(40, 60),
        quorum=rng.choice((2, 3)),
        seed=rng.randrange(1_000_000),
    )


SPEC = ProtocolSpec(
    codec=Server.codec,
    config=Config,
    verbs=("assign", "balances"),
    events=(Accepted,),
    messages=(Ask, Task, Result),
)
