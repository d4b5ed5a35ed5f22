"""Guides: one small run of a protocol, explained in one sentence for each click.

A guide's script is a script as in `core.description` that also yields `Slide` objects.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple, get_args

from p2pkit.core.addresses import Address
from p2pkit.core.description import Hue, Look, Script, Stage, Trail
from p2pkit.core.errors import LocalProtocolError

MAX_LEGEND_ENTRIES = 5
"""A reader holds no more in mind while reading a sentence."""


class Sent(NamedTuple):
    """A message that a node sent during a guide; it need not have arrived."""

    at_s: float
    source: str
    target: str
    message: Any
    data: bytes = b""  # its payload
    layers: Mapping[str, int] = {}  # its bytes on the wire, outermost layer first
    claimed: str = ""  # the node whose address it bears as a forged source

    @property
    def wire_bytes(self) -> int:
        """The bytes of its payload and of all headers."""
        return sum(self.layers.values())

    @property
    def header_bytes(self) -> int:
        """The bytes on the wire that are not its payload."""
        return self.wire_bytes - len(self.data)


class Opened(NamedTuple):
    """What a slide shows under its picture: one packet, or the sum of several."""

    sent: Sequence[Sent]
    layer: str = ""  # whose fields are listed, such as ``IPv4`` or ``payload``
    marked: Sequence[str] = ()  # fields of that layer
    hidden: Sequence[str] = ()  # layers that have not been added yet
    value: bytes = b""  # the part of the payload that the user wanted


class Question(NamedTuple):
    """What a slide asks: the reader answers by clicking a node."""

    answer: str  # the node's name
    hint: str = ""  # the rule, shown after a wrong answer


class Slide(NamedTuple):
    """One sentence and its picture; a guide's script yields it.

    `messages` are the arrows that the sentence describes: they are marked, and a dot
    travels along each. `trails` are the other arrows. A click on an arrow opens the
    message among `sent` that has the same ends.
    """

    text: str
    looks: Mapping[str, Look] = {}  # by name; a badge may have two short lines
    trails: Sequence[Trail] = ()
    messages: Sequence[Trail] = ()
    question: Question | None = None
    sent: Sequence[Sent] = ()
    opened: Opened | None = None


Narrator = Callable[[str, str, Any, Callable[[Address], str]], str]
"""Returns a sentence for a source, a target, a message and a function from addresses
to names; or an empty one."""


class Listing(NamedTuple):
    """The class for which a guide's reasons hold, and what its copies are told instead.

    A copy gets the guide only if it behaves as this class in a rehearsal. That runs
    the guide, and then what else its sentences claim: `idle_s` seconds without a call,
    and the action under `other_options`.
    """

    protocol_class: type[Any]
    scenario: str  # see `scenes.scenario`
    narrate: Narrator  # says only what a message holds
    explain: Narrator  # may give a reason
    idle_s: float = 0.0
    other_options: Mapping[str, Any] = {}


@dataclass(frozen=True)
class Guide:
    """What ``p2pkit demo NAME --guided`` shows; assign it to a description's `guide`.

    Every link of the guide's cluster takes 50 ms. The first position that a slide
    gives a node replaces the layout's.

    Parameters
    ----------
    script : function
        ``script(stage, sent)`` runs operations in virtual time and yields a `Slide` for
        each click. `sent` is the growing list of all messages since it began.
    legend : mapping of str to str
        The hue of each category that the slides use as a color; at most five.
    nodes : int
        The size of the guide's own cluster.
    options : mapping
        Keyword arguments of that `Cluster`, such as settings.
    edges : sequence of str
        The kinds of edges that are drawn; by default none.
    action : function, optional
        A script like `script`, which the reader can run after the last slide, with any
        nodes dead. Its button has the function's name. Its first slide shows the
        cluster before it acts, and is also the picture after a kill or a restart.
    """

    script: Callable[[Stage, list[Sent]], Script]
    legend: Mapping[str, Hue] = field(default_factory=dict)
    nodes: int = 10
    options: Mapping[str, Any] = field(default_factory=dict)
    edges: Sequence[str] = ()
    action: Callable[[Stage, list[Sent]], Script] | None = None
    _listing: Listing | None = field(default=None, kw_only=True, repr=False)

    def __post_init__(self) -> None:
        if len(self.legend) > MAX_LEGEND_ENTRIES:
            reason = (
                f"a guide's legend has at most {MAX_LEGEND_ENTRIES} entries, not "
                f"{len(self.legend)}: say the rest in its sentences"
            )
            raise LocalProtocolError(reason)
        hues = get_args(Hue)
        if wrong := [hue for hue in self.legend.values() if hue not in hues]:
            reason = f"cannot draw {wrong[0]!r}: choose from {', '.join(hues)}"
            raise LocalProtocolError(reason)
