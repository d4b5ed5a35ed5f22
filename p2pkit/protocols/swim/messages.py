"""SWIM's messages as memberlist defines them: probes, updates and state syncs.

A *probe* tests whether a member is alive, directly or through helpers. An update (a
*claim*) gives a member's state: alive, suspect or dead, with an incarnation number that
only the member may raise. A *table* is a node's full membership list, exchanged over a
stream. Members are identified by name; a ping carries its target's name.
Source: A. Das, I. Gupta, A. Motivala, "SWIM", DSN 2002, sections 3 and 4; the layout is
that of memberlist, protocol versions 1 to 5. The settings are below.
Read next: ``members.py`` for the effect of updates, or ``wire.py`` for the encoding.
"""

from typing import Annotated, Any, Self

from msgspec import Meta

from p2pkit.core import Address, Event, Message, Settings


class Ping(Message, frozen=True):
    """A direct probe of the member `node`, answered by an `Ack` with the same `seq`."""

    seq: int
    node: str
    source: Address | None = None
    source_node: str = ""


class IndirectPing(Message, frozen=True):
    """SWIM's ping-req: probe `node` at `target`; with `nack`, report a failure too."""

    seq: int
    node: str
    target: Address
    nack: bool = True
    source: Address | None = None
    source_node: str = ""


class Ack(Message, frozen=True):
    """The reply to a ping, possibly relayed by a helper; serf adds its coordinates."""

    seq: int
    payload: bytes = b""


class Nack(Message, frozen=True):
    """A helper's report that the target of an indirect probe did not respond."""

    seq: int


class Suspect(Message, frozen=True):
    """An update: `by` suspects `node` at this incarnation, after a failed probe."""

    incarnation: int
    node: str
    by: str


class Alive(Message, frozen=True):
    """An update: `node` is alive at `address`; `vsn` is six protocol versions."""

    incarnation: int
    node: str
    address: Address
    meta: bytes = b""
    vsn: bytes = b""


class Dead(Message, frozen=True):
    """An update: `by` declares `node` dead; if `by` is `node` itself, it has left."""

    incarnation: int
    node: str
    by: str


Claim = Alive | Suspect | Dead
"""A membership update about one member."""


class Entry(Message, frozen=True):
    """An entry of a membership list; `state`: 0 alive, 1 suspect, 2 dead, 3 left."""

    node: str
    address: Address
    meta: bytes
    incarnation: int
    state: int
    vsn: bytes = b""


class PushPull(Message, frozen=True):
    """The sender's full membership list; sent on a stream, and answered in kind.

    `user_state` belongs to the layer above membership, such as serf.
    """

    join: bool
    entries: tuple[Entry, ...]
    user_state: bytes = b""


class User(Message, frozen=True):
    """An opaque message of the layer above membership, such as serf."""

    payload: bytes


class Failure(Message, frozen=True):
    """The reason why a peer rejected a message on a stream."""

    text: str


class Unreadable(Message, frozen=True):
    """A part of a compound that failed to decode; the other parts still count."""

    reason: str


class Compound(Message, frozen=True):
    """Several messages in one datagram, for piggybacking updates on probes."""

    parts: tuple[Message, ...]


class ViewChanged(Event, frozen=True):
    """The state of the member `peer` changed in this node's membership list.

    `state` is one of ``alive``, ``suspect``, ``dead`` and ``left``.
    """

    peer: int
    name: str
    state: str
    incarnation: int


class ProbeFailed(Event, frozen=True):
    """A probe of the member `peer`, started at `began_s`, got no ack."""

    peer: int
    began_s: float


Count = Annotated[int, Meta(ge=1)]
NonNegative = Annotated[int, Meta(ge=0)]
Seconds = Annotated[float, Meta(gt=0.0)]
NonNegativeSeconds = Annotated[float, Meta(ge=0.0)]
Byte = Annotated[int, Meta(ge=0, le=255)]
Versions = Annotated[tuple[Byte, ...], Meta(min_length=6, max_length=6)]


class SwimConfig(Settings, frozen=True, kw_only=True):
    """Settings of a SWIM node; the defaults are memberlist's for a LAN.

    Parameters
    ----------
    name : str
        The node's name, unique in the cluster. Default: its id in hexadecimal.
    tags : tuple of pairs of str
        The node's metadata, encoded as serf tags; at most 512 bytes.
    versions : tuple of int
        The minimum, maximum and current version of memberlist, then of the layer above
        it. A member is admitted only if all are compatible. For the upper layer serf
        has 2, 5, 5, and plain memberlist users such as alertmanager 0, 0, 0.
    probe_s, answer_s : float
        Protocol period, and the timeout of a direct probe (LAN 1 s, 0.5 s). If the
        timeout is not shorter than the period, a probe waits for half of the period.
    helpers : int
        Members asked for an indirect probe, the paper's k (LAN 3).
    round_robin : bool
        Probe members in turn, reshuffled after each pass (paper 4.3), and not each
        at random (paper 3.1).
    suspicion : bool
        Suspect a member first (paper 4.2); without it a failed probe is a death.
    hearsay : bool
        Accept another member's report of a death at once (paper 4.2). Otherwise it
        counts as a suspicion, which a live member can refute within `max_jump`.
    suspicion_mult, suspicion_max_mult : int
        Periods of the shortest suspicion for ten members, and how many times longer the
        longest is (LAN 4 and 6).
    retransmit_mult : int
        Retransmissions of an update per node: this, times the number of digits of the
        size of the cluster (LAN 4; the paper's lambda).
    gossip_s, gossip_nodes : float, int
        How often updates are sent apart from probes, 0 for never as in the paper, and
        to how many members (LAN 0.2 s and 3).
    push_pull_s, stream_s : float
        How often whole tables are compared with one member, and how long a stream may
        take (LAN 30 s and 10 s).
    gossip_to_dead_s : float
        How long gossip still goes to a dead member as well (LAN 30 s).
    rejoin, dead_probe_s : bool, float
        Whether dead members and bootstrap nodes are retried, so that a partition heals,
        and the longest pause between two attempts (serf: 30 s).
    forget_s : float
        How long the dead and those that left are remembered (serf: 24 h).
    local_health, confirmations, buddy : bool
        Lifeguard: probe slower while we are slow ourselves; suspect for longer until
        others confirm; notify a suspect in the ping itself.
    health_max : int
        Levels of local health: at the worst a period lasts 8 times as long
        (memberlist).
    datagram_bytes : int
        Longest datagram sent; updates fill the remaining space (memberlist 1400).
    max_members, max_relays, max_joins : int
        Maximum members remembered, indirect probes in progress, and unsolicited new
        members per period.
    max_jump : int
        How far an incarnation may run ahead of the one we know: a forged one at the end
        of its 32 bits could never be refuted.
    """

    name: Annotated[str, Meta(max_length=128)] = ""
    tags: tuple[tuple[str, str], ...] = (("role", "p2pkit"),)
    versions: Versions = (1, 5, 2, 2, 5, 5)
    probe_s: Seconds = 1.0
    answer_s: Seconds = 0.5
    helpers: NonNegative = 3
    round_robin: bool = True
    suspicion: bool = True
    hearsay: bool = False
    suspicion_mult: Count = 4
    suspicion_max_mult: Count = 6
    retransmit_mult: Count = 4
    gossip_s: NonNegativeSeconds = 0.2
    gossip_nodes: Count = 3
    push_pull_s: Seconds = 30.0
    stream_s: Seconds = 10.0
    gossip_to_dead_s: NonNegativeSeconds = 30.0
    rejoin: bool = True
    dead_probe_s: Seconds = 30.0
    forget_s: Seconds = 86_400.0
    local_health: bool = True
    confirmations: bool = True
    buddy: bool = True
    health_max: NonNegative = 7
    datagram_bytes: Annotated[int, Meta(ge=576, le=65_507)] = 1400
    max_members: Count = 8192
    max_relays: Count = 64
    max_joins: Count = 256
    max_jump: Count = 65_536

    @classmethod
    def lan(cls, **changes: Any) -> Self:
        """Return memberlist's LAN settings, with `changes`."""
        return cls.of(**changes)

    @classmethod
    def wan(cls, **changes: Any) -> Self:
        """Return memberlist's WAN settings, with `changes`."""
        return cls.of(**(WAN | changes))

    @classmethod
    def local(cls, **changes: Any) -> Self:
        """Return memberlist's settings for one machine, with `changes`."""
        return cls.of(**(LOCAL | changes))


def probe_timeout_s(config: SwimConfig) -> float:
    """Return a probe's timeout, which leaves time in its period for indirect probes."""
    if config.answer_s < config.probe_s:
        return config.answer_s
    return config.probe_s / 2


WAN: dict[str, Any] = {
    "probe_s": 5.0, "answer_s": 3.0, "suspicion_mult": 6, "gossip_s": 0.5,
    "gossip_nodes": 4, "push_pull_s": 60.0, "stream_s": 30.0, "gossip_to_dead_s": 60.0,
}  # fmt: skip
LOCAL: dict[str, Any] = {
    "answer_s": 0.2, "helpers": 1, "retransmit_mult": 2, "suspicion_mult": 3,
    "gossip_s": 0.1, "push_pull_s": 15.0, "stream_s": 1.0, "gossip_to_dead_s": 15.0,
}  # fmt: skip
