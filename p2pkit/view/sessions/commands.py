"""The commands that a view can send to a cluster, with validated arguments.

Each command is a struct, so a browser's request is validated while it is decoded. Only
the commands in `COMMANDS` are accepted.
"""

from contextlib import suppress
from typing import TYPE_CHECKING, Annotated, Any, ClassVar

import msgspec

from p2pkit import faults
from p2pkit.cluster.control.in_flight import in_flight, wait_for_send
from p2pkit.cluster.control.journal import decimal_steps
from p2pkit.core import LocalProtocolError, RequestTimeout
from p2pkit.core.message import explain
from p2pkit.protocols.wording import listed
from p2pkit.scenes.as_python import as_python
from p2pkit.scenes.slides import DrawnSlide
from p2pkit.view.sessions import guides, panels, recording
from p2pkit.view.sessions.controller import Controller

if TYPE_CHECKING:
    from p2pkit.view.sessions.session import Session

Name = Annotated[str, msgspec.Meta(max_length=100)]
Seconds = Annotated[float, msgspec.Meta(ge=0, le=10)]
Count = Annotated[int, msgspec.Meta(ge=0)]

STEP_TIMEOUT_S = 10.0
"""Maximum virtual time that a step waits for a node to send something."""

Reply = dict[str, Any]
"""A command's reply: a message under ``said``, or data under ``value``."""


class Command(msgspec.Struct, frozen=True, tag_field="name", tag=str.lower):
    """Base of every command; its default tag is its class's name in lower case."""

    needs: ClassVar[str] = "run"
    """The `Controller` attribute that must not be None: `clock` for virtual time."""

    def execute(self, session: Session) -> Reply:
        raise NotImplementedError

    @classmethod
    def is_supported(cls, session: Session) -> bool:
        """Return whether the session's cluster supports this command."""
        return getattr(session.controller, cls.needs) is not None


class Change(Command, frozen=True):
    """A command that changes the cluster and is recorded in the history."""

    def execute(self, session: Session) -> Reply:
        desk = session.controller
        return {"said": desk.change(lambda: self.apply(desk))}

    def apply(self, desk: Controller) -> str:
        """Make the change and return a message that describes it."""
        raise NotImplementedError


# Nodes.


class Kill(Change, frozen=True):
    """End a node abruptly."""

    node: Name

    def apply(self, desk: Controller) -> str:
        had_churn = desk.churn_control.per_minute
        restarted = desk.churn_control.kill(desk.index(self.node))
        text = f"Killed {self.node}.{_restarted_text(restarted)}"
        if had_churn and not desk.churn_control.per_minute:
            text += " Churn has ended, since too few nodes are left."
        return text


def _restarted_text(names: list[str]) -> str:
    """Return a further sentence on the nodes that are back from churn, if any."""
    return f" Restarted {listed(names)}, which churn had taken down." if names else ""


def _churn_text(per_minute: float) -> str:
    return f"{per_minute:g} {'node' if per_minute == 1 else 'nodes'} a minute"


class Restart(Change, frozen=True):
    """Start a node again."""

    node: Name

    def apply(self, desk: Controller) -> str:
        desk.cluster.restart(_validate_name(desk, self.node))
        return f"Restarted {self.node}."


class Pause(Change, frozen=True):
    """Freeze a node."""

    node: Name

    def apply(self, desk: Controller) -> str:
        desk.cluster.pause(_validate_name(desk, self.node))
        return f"Froze {self.node}."


class Resume(Change, frozen=True):
    """Let a frozen node continue."""

    node: Name

    def apply(self, desk: Controller) -> str:
        desk.cluster.resume(_validate_name(desk, self.node))
        return f"Resumed {self.node}."


class Add(Change, frozen=True):
    """Add a new node to the cluster."""

    @classmethod
    def is_supported(cls, session: Session) -> bool:
        desk = session.controller
        return super().is_supported(session) and desk.run.adjacency is None

    def apply(self, desk: Controller) -> str:
        text = f"Added {desk.cluster.add()[0].name}."
        partitions = (x for x in desk.run.rules if isinstance(x, faults.Partition))
        if any(
            sum(map(len, partition.groups)) > 2 for partition in partitions
        ):  # not a cut link
            text += " It is on neither side of the partition, so it connects the two."
        return text


class Act(Change, frozen=True):
    """Start one of the protocol's declared actions; its outcome follows later."""

    action: Name
    node: Name
    values: dict[Name, str] = {}

    def apply(self, desk: Controller) -> str:
        assert desk.director is not None  # checked by `is_supported`
        desk.director.begin(self.action, _validate_name(desk, self.node), self.values)
        name = self.action.replace("_", " ")
        if not desk.director.is_at_node(self.action):
            arguments = ", ".join(
                f"{field}={value}" for field, value in self.values.items()
            )
            return name.capitalize() + (f": {arguments}" if arguments else "")
        words = [name, *map(repr, self.values.values())]
        return f"{self.node}: {' '.join(words)}"


class Narrate(Command, frozen=True):
    """Run the guide's action, or else kill or restart a node; return its slides."""

    node: Name | None = None

    @classmethod
    def is_supported(cls, session: Session) -> bool:
        return bool(session.guide and session.guide["action"])

    def execute(self, session: Session) -> Reply:
        desk = session.controller
        slides: list[DrawnSlide] = []

        def tell() -> str:
            assert desk.director is not None
            assert session.guide is not None
            if self.node is None:
                slides.extend(desk.director.run_guide("action"))
                return f"{session.guide['action']}: {slides[-1].text}"
            text = self._kill_or_restart(desk, self.node)
            slides.append(desk.director.run_guide("picture")[0]._replace(text=text))
            return text

        desk.change(tell)
        return _slides_reply(session, [*slides, *guides.cost_slides(desk, slides)])

    def _kill_or_restart(self, desk: Controller, name: str) -> str:
        if desk.cluster[desk.index(name)].state == "dead":
            desk.cluster.restart(name)
            return f"{name} starts again, and rejoins."
        if len(desk.cluster.alive) == 1:
            reason = f"{name} is the last live node: restart another one first"
            raise LocalProtocolError(reason)
        desk.cluster.kill(name)
        return f"{name} crashes, and no node is told."


class CatchUp(Command, frozen=True, tag="catch_up"):
    """Return a slide of the present, if the guide's last one is out of date.

    That is so after a reload, in a second tab, and after a kill from Python.
    """

    @classmethod
    def is_supported(cls, session: Session) -> bool:
        return Narrate.is_supported(session)

    def execute(self, session: Session) -> Reply:
        desk = session.controller
        assert desk.director is not None
        assert session.guide is not None
        if desk.cluster.journal.count == session.guide["calls"]:
            return _slides_reply(session, [])
        assert desk.clock is not None  # a guide runs in virtual time
        with desk.clock.locked():
            return _slides_reply(session, desk.director.run_guide("picture"))


def _slides_reply(session: Session, slides: list[DrawnSlide]) -> Reply:
    places = {
        name: place for name, place in session.frame_store.places.items() if place
    }
    messages = [guides.slide_message(session.controller.run, slide) for slide in slides]
    return {"value": {"slides": messages, "places": places}}


class Work(Change, frozen=True):
    """Pause or resume the demo scene's automatic workload."""

    on: bool

    @classmethod
    def is_supported(cls, session: Session) -> bool:
        director = session.controller.director
        return director is not None and director.has_workload

    def apply(self, desk: Controller) -> str:
        assert desk.director is not None
        (desk.director.resume if self.on else desk.director.pause)()
        return f"{'Resumed' if self.on else 'Paused'} the workload."


def _validate_name(desk: Controller, name: str) -> str:
    desk.index(name)
    return name


# The network.


class Partition(Change, frozen=True):
    """Separate some nodes from all others."""

    nodes: list[Name]

    def apply(self, desk: Controller) -> str:
        inside = sorted({desk.index(name) for name in self.nodes})
        outside = sorted(set(range(len(desk.cluster))).difference(inside))
        if not inside or not outside:
            reason = "a partition needs nodes on both sides: select some, but not all"
            raise LocalProtocolError(reason)
        desk.cluster.partition([inside, outside])
        return f"Partitioned the network: {len(inside)} and {len(outside)} nodes."


class Heal(Change, frozen=True):
    """Remove all partitions and link faults."""

    def apply(self, desk: Controller) -> str:
        had_faults = bool(desk.run.rules)
        desk.cluster.heal()
        text = "Healed all partitions and links."
        if not had_faults:
            text = "No partition or link needed healing."
        if loss := desk.state()["loss"]:
            text += f" The packet loss of {loss:.0%} goes on: set it under Network."
        if rate := desk.churn_control.per_minute:
            text += f" Churn goes on at {_churn_text(rate)}: set it under Network."
        return text


class Link(Change, frozen=True):
    """Cut a link or set its latency; restore it if neither is given."""

    a: Name
    b: Name
    cut: bool = False
    latency_s: Seconds | None = None

    def apply(self, desk: Controller) -> str:
        ends = (self.a, self.b)
        link = f"the link between {self.a} and {self.b}"
        if desk.index(self.a) == desk.index(self.b):
            reason = f"a link needs two different nodes, not {self.a} twice"
            raise LocalProtocolError(reason)
        for installed in desk.run.frame_builder.faults_of_link(*ends):
            installed.remove()
        if self.cut:
            desk.cluster.cut_link(*ends)
            return f"Cut {link}."
        if self.latency_s is not None:
            desk.cluster.slow_link(*ends, self.latency_s)
            return f"Slowed {link} to {1000 * self.latency_s:g} ms."
        return f"Restored {link}."


class Loss(Change, frozen=True):
    """Set the probability that a packet is lost."""

    value: Annotated[float, msgspec.Meta(ge=0, le=1)]

    def apply(self, desk: Controller) -> str:
        desk.cluster.link(desk.run.link, loss=self.value)
        return f"Set packet loss to {self.value:.0%}."


class Latency(Change, frozen=True):
    """Set the latency of every link, in seconds."""

    value: Seconds

    def apply(self, desk: Controller) -> str:
        desk.cluster.link(desk.run.link, latency=faults.Constant(self.value))
        more = ", on top of the network model's" if desk.run.network_model else ""
        return f"Set latency to {1000 * self.value:g} ms{more}."


class Churn(Change, frozen=True):
    """Set the churn rate: the number of nodes that leave per minute."""

    value: Annotated[float, msgspec.Meta(ge=0, le=600)]

    def apply(self, desk: Controller) -> str:
        restarted = desk.churn_control.set(self.value)
        return f"Set churn to {_churn_text(self.value)}.{_restarted_text(restarted)}"


class Drop(Change, frozen=True):
    """Drop a message that is in flight."""

    id: Count
    needs: ClassVar[str] = "clock"

    def apply(self, desk: Controller) -> str:
        flying = in_flight(desk.run)
        lost = next(
            (message for message in flying if message.entry[1] == self.id), None
        )
        if lost is None:
            reason = "this message has already arrived: pause first, or rewind"
            raise LocalProtocolError(reason)
        skip = [message for message in flying if message[:2] == lost[:2]].index(lost)
        desk.cluster.drop(lost.source, lost.target, *[skip] * bool(skip))
        tcp = "; TCP retransmits it" if lost.stream else ""
        return f"Dropped a message from {lost.source} to {lost.target}{tcp}."


# Virtual time.


class SetClock(Command, frozen=True, tag="run"):
    """Start or stop the clock, or change its speed."""

    on: bool | None = None
    speed: Annotated[float, msgspec.Meta(gt=0, le=1000)] | None = None
    needs: ClassVar[str] = "clock"

    def execute(self, session: Session) -> Reply:
        clock = session.controller.clock
        assert clock is not None
        clock.speed = self.speed or clock.speed
        if self.on is not None:
            (clock.run if self.on else clock.halt)()
        return {}


class DeliverNext(Command, frozen=True, tag="step"):
    """Stop the clock, and deliver the next message; if there is none, wait for one."""

    needs: ClassVar[str] = "clock"

    def execute(self, session: Session) -> Reply:
        desk = session.controller
        assert desk.clock is not None
        desk.clock.halt()
        with desk.clock.locked():
            flying = panels.messages_in_flight(desk)
            text = self._deliver(desk, flying) if flying else self._wait(desk)
            return {"said": f"{desk.cluster.now():.3f} s: {text}"}

    def _deliver(self, desk: Controller, flying: list[dict[str, Any]]) -> str:
        first = flying[0]
        states = {node.name: node.state for node in desk.cluster}
        if states.get(first["target"]) != "alive":  # `step` would skip past it
            spans_s = list(decimal_steps(desk.cluster.now(), first["arrives_s"]))
            for span_s in spans_s or [0]:
                desk.cluster.advance(span_s)
            text = "{label} from {source} reached {target}, which is down."
            return text.format_map(first)
        with suppress(RequestTimeout):  # dropped on arrival; detected below
            desk.cluster.step()
        left = {message.entry[1] for message in in_flight(desk.run)}
        gone = sum(message["id"] not in left for message in flying)
        if gone > 1 or desk.cluster.now() != first["arrives_s"]:
            return "{target} did not accept {label} from {source}.".format_map(first)
        return "{target} received {label} from {source}.".format_map(first)

    def _wait(self, desk: Controller) -> str:
        wait_for_send(desk.run, STEP_TIMEOUT_S)
        desk.cluster.advance(0)  # update the journal and the picture
        if flying := panels.messages_in_flight(desk):
            return "{source} sent {label} to {target}.".format_map(flying[0])
        return f"no node sent a message for {STEP_TIMEOUT_S:g} s. Run an action."


class Rewind(Command, frozen=True):
    """Rewind the simulation to `at_s`, keeping the first `keep` journaled calls."""

    at_s: Annotated[float, msgspec.Meta(ge=0)]
    keep: Count = 0
    needs: ClassVar[str] = "clock"

    def execute(self, session: Session) -> Reply:
        desk = session.controller
        assert desk.clock is not None
        desk.clock.halt()
        at_s = max(self.at_s, desk.start_s)
        desk.cluster.rewind(at_s, keep=max(self.keep, desk.first_call))
        return {"said": f"Rewound to {desk.cluster.now():.3f} s. Try something else."}


# Queries, and commands for the view itself.


class Details(Command, frozen=True):
    """Return a node's tables, counters and latest messages."""

    node: Name

    def execute(self, session: Session) -> Reply:
        return {"value": panels.node_sections(session.controller, self.node)}


class Traffic(Command, frozen=True):
    """Return the traffic between two nodes since the view was opened."""

    a: Name
    b: Name

    @classmethod
    def is_supported(cls, session: Session) -> bool:
        return hasattr(session.controller.cluster, "traffic")

    def execute(self, session: Session) -> Reply:
        return {"value": panels.link_sections(session.controller, self.a, self.b)}


class Message(Command, frozen=True):
    """Return the fields and bytes of a recorded message."""

    frame: Count
    index: Count
    needs: ClassVar[str] = "cluster"

    def execute(self, session: Session) -> Reply:
        mark = session.frame_store.mark(self.frame, self.index)
        return {"value": panels.mark_content(session.controller, mark)}


class HopContent(Command, frozen=True, tag="hop"):
    """Return the fields and bytes of a message of the latest action, by its number."""

    number: Count

    def execute(self, session: Session) -> Reply:
        desk = session.controller
        follower = desk.director.follower if desk.director else None
        if follower is None or (carried := follower.message(self.number)) is None:
            reason = f"the latest action has no message {self.number}: run it again"
            raise LocalProtocolError(reason)
        return {"value": panels.message_content(desk, carried)}


class Python(Command, frozen=True):
    """Return Python code that reproduces the run so far, for a notebook cell."""

    @classmethod
    def is_supported(cls, session: Session) -> bool:
        return super().is_supported(session) and not session.controller.is_paced

    def execute(self, session: Session) -> Reply:
        desk = session.controller
        return {"value": as_python(desk.cluster, desk.first_call, desk.start_s)}


class Recording(Command, frozen=True):
    """Return the run so far as an HTML page that needs no server."""

    needs: ClassVar[str] = "cluster"

    def execute(self, session: Session) -> Reply:
        session.catch_up(has_earlier_calls=True)
        return {"value": recording.as_page(session, autoplay=False)}


class Tidy(Command, frozen=True):
    """Lay the overlay out again."""

    needs: ClassVar[str] = "cluster"

    def execute(self, session: Session) -> Reply:
        session.relayout()
        return {}


class Switch(Command, frozen=True):
    """Switch to another protocol's demo, or between sockets and virtual time."""

    protocol: Name
    virtual: bool

    @classmethod
    def is_supported(cls, session: Session) -> bool:
        return session.menu is not None

    def execute(self, session: Session) -> Reply:
        session.switch(self.protocol, self.virtual)
        return {}


COMMANDS: dict[str, type[Command]] = {
    str(command.__struct_config__.tag): command
    for command in (
        Kill,
        Restart,
        Pause,
        Resume,
        Add,
        Act,
        Narrate,
        CatchUp,
        Work,
        Partition,
        Heal,
        Link,
        Loss,
        Latency,
        Churn,
        Drop,
        SetClock,
        DeliverNext,
        Rewind,
        Details,
        Traffic,
        Message,
        HopContent,
        Python,
        Recording,
        Tidy,
        Switch,
    )
}
"""Every command, by name."""

QUERY_COMMANDS = frozenset({"details", "traffic", "message", "hop"})
"""The commands that only read, and so need not wait for the others."""


def supported_commands(session: Session) -> list[str]:
    """Return the names of the commands that a session's cluster supports."""
    return [name for name, command in COMMANDS.items() if command.is_supported(session)]


def run_command(session: Session, name: str, arguments: Any) -> Reply:
    """Validate and run a command; raise `LocalProtocolError` if it is not valid."""
    if name not in COMMANDS:
        reason = f"there is no command {name!r}; there are {', '.join(COMMANDS)}"
        raise LocalProtocolError(reason)
    fields = arguments if isinstance(arguments, dict) else {}
    try:
        command = msgspec.convert({**fields, "name": name}, COMMANDS[name])
    except msgspec.ValidationError as error:
        reason = f"invalid arguments for {name}: {explain(error, fields)}"
        raise LocalProtocolError(reason) from error
    if not command.is_supported(session):
        reason = (
            f"this view cannot {name}; it can {', '.join(supported_commands(session))}"
        )
        raise LocalProtocolError(reason)
    return command.execute(session)
