# SPDX-License-Identifier: GPL-2.0-only
# scapy.contrib.description = memberlist, the SWIM of HashiCorp's serf and Consul
# scapy.contrib.status = loads
r"""memberlist for scapy: a type byte, then a map whose keys are Go's field names.

Datagrams may be wrapped: a label, then a checksum, then a compression, then a compound
of several messages. On a stream a push/pull is a header, one map for each member, and
bytes of the application. Encrypted messages are identified but not decrypted.

>>> MemberlistPing(SeqNo=1, Node="n07").build()
b'\x00\x82\xa5SeqNo\x01\xa4Node\xa3n07'
>>> Memberlist(_).Node
b'n07'
"""

import zlib
from typing import Any, ClassVar, cast

from scapy.fields import (
    ByteEnumField,
    FieldLenField,
    FieldListField,
    PacketListField,
    ShortField,
    StrLenField,
    XIntField,
)
from scapy.packet import Packet, Padding, Raw

from p2pkit.observe.capture.layers.go_maps import (
    GoMap,
    Host,
    IncompleteMessage,
    Text,
    Value,
)
from p2pkit.observe.capture.layers.keyed import KeyedField, LastLayer, keyed
from p2pkit.observe.capture.layers.kit import StreamLayer
from p2pkit.protocols.swim.wire import lzw_decompress

TYPES = {
    0: "ping", 1: "indirectPing", 2: "ackResp", 3: "suspect", 4: "alive", 5: "dead",
    6: "pushPull", 7: "compound", 8: "user", 9: "compress", 10: "encrypt",
    11: "nackResp", 12: "hasCrc", 13: "err", 244: "hasLabel",
}  # fmt: skip
MAX_EXPANDED_BYTES = 2 << 20
"""Maximum decompressed size of a message, as in p2pkit's own codec."""


class Memberlist(StreamLayer):
    """Any memberlist message; dissection dispatches on the first byte."""

    name = "memberlist"
    fields_desc = [ByteEnumField("MessageType", 0, TYPES)]
    kinds: ClassVar[dict[int, type[Packet]]] = {}

    @classmethod
    def dispatch_hook(cls, _pkt: bytes = b"", *args: Any, **kargs: Any) -> type[Packet]:
        return cls.kinds.get(_pkt[0], cls) if _pkt else cls

    def mysummary(self) -> str:
        return f"memberlist {TYPES.get(self.MessageType, self.MessageType)}"

    @classmethod
    def message_bytes(cls, data: bytes) -> int:
        """Return the message's length by parsing it; it has no length field."""
        try:
            message = cls(data) if data else None
        except IncompleteMessage:
            return 0
        rest = message.getlayer(Padding) if message else None
        return len(data) - (len(rest.load) if rest else 0)


class Message(GoMap):
    """Base of messages that are a type byte and a map."""

    def mysummary(self) -> str:
        name = (getattr(self, "Node", None) or b"").decode(errors="replace")
        number = cast(int, self.fields_desc[0].default)  # the type byte
        return f"memberlist {TYPES[number]} {name}".strip()

    def hashret(self) -> bytes:
        """Return a probe's sequence number, which its ack echoes."""
        return str(getattr(self, "SeqNo", "")).encode()

    def answers(self, other: Packet) -> int:
        """Return whether this is a probe's ack or nack, or a push/pull's reply."""
        if isinstance(self, MemberlistPushPull):
            return int(isinstance(other, MemberlistPushPull))
        is_probe = isinstance(other, MemberlistPing | MemberlistIndirectPing)
        is_answer = isinstance(self, MemberlistAckResp | MemberlistNackResp)
        return int(is_probe and is_answer and self.SeqNo == other.SeqNo)


def _message(number: int, *fields: KeyedField) -> list[Any]:
    return [ByteEnumField("MessageType", number, TYPES), *keyed(*fields)]


SOURCE_FIELDS = Host("SourceAddr"), Value("SourcePort"), Text("SourceNode")


class MemberlistPing(Message):
    """A probe; the source fields exist since memberlist 0.2.4."""

    name = "memberlist ping"
    fields_desc = _message(0, Value("SeqNo", 0), Text("Node"), *SOURCE_FIELDS)


class MemberlistIndirectPing(Message):
    """A request to probe another member on the sender's behalf."""

    name = "memberlist indirectPing"
    fields_desc = _message(
        1,
        Value("SeqNo", 0),
        Host("Target"),
        Value("Port"),
        Text("Node"),
        Value("Nack"),
        *SOURCE_FIELDS,
    )


class MemberlistAckResp(Message):
    """The acknowledgment of a probe."""

    name = "memberlist ackResp"
    fields_desc = _message(2, Value("SeqNo", 0), Value("Payload"))


class MemberlistSuspect(Message):
    """A report that a member is suspected of having failed."""

    name = "memberlist suspect"
    fields_desc = _message(3, Value("Incarnation", 0), Text("Node"), Text("From"))


class MemberlistAlive(Message):
    """A report that a member is alive, with its address."""

    name = "memberlist alive"
    fields_desc = _message(
        4,
        Value("Incarnation", 0),
        Text("Node"),
        Host("Addr"),
        Value("Port"),
        Value("Meta"),
        Value("Vsn"),
    )


class MemberlistDead(Message):
    """A report that a member has failed or left."""

    name = "memberlist dead"
    fields_desc = _message(5, Value("Incarnation", 0), Text("Node"), Text("From"))


class MemberlistNackResp(Message):
    """A negative acknowledgment: the target of an indirect probe did not respond."""

    name = "memberlist nackResp"
    fields_desc = _message(11, Value("SeqNo", 0))


class MemberlistErrResp(Message):
    """The reason why a stream was rejected."""

    name = "memberlist err"
    fields_desc = _message(13, Text("Error"))


class MemberlistCompress(Message):
    """An LZW-compressed message; `expanded` decompresses it."""

    name = "memberlist compress"
    fields_desc = _message(9, Value("Algo", 0), Value("Buf"))

    def expanded(self) -> Packet:
        """Return the decompressed message.

        Raises `RemoteProtocolError` if it is not valid LZW, or expands beyond 2 MiB.
        """
        return Memberlist(lzw_decompress(self.Buf, MAX_EXPANDED_BYTES))


class MemberlistUser(Memberlist):
    """An application-defined message."""

    name = "memberlist user"
    fields_desc = [ByteEnumField("MessageType", 8, TYPES)]


class MemberlistEncrypt(Memberlist):
    """An encrypted message."""

    name = "memberlist encrypt"
    fields_desc = [ByteEnumField("MessageType", 10, TYPES)]


class Wrapper(Packet):
    """Base class of layers that wrap a message."""

    def default_payload_class(self, payload: bytes) -> type[Packet]:
        return Memberlist

    def answers(self, other: Packet) -> int:
        """Return whether the wrapped message answers `other`, ignoring wrappers."""
        inside = other.payload if isinstance(other, Wrapper) else other
        return self.payload.answers(inside)


class MemberlistCrc(Wrapper):
    """A checksum before the message: CRC-32 of all that follows."""

    name = "memberlist hasCrc"
    fields_desc = [ByteEnumField("MessageType", 12, TYPES), XIntField("Crc", None)]

    def post_build(self, pkt: bytes, pay: bytes) -> bytes:
        """Write the checksum, if none was given."""
        if self.Crc is None:
            pkt = pkt[:1] + zlib.crc32(pay).to_bytes(4, "big")
        return pkt + pay


class MemberlistLabel(Wrapper):
    """A cluster label before the message, which keeps clusters separate."""

    name = "memberlist hasLabel"
    fields_desc = [
        ByteEnumField("MessageType", 244, TYPES),
        FieldLenField("LabelLen", None, length_of="Label", fmt="B"),
        StrLenField("Label", b"", length_from=lambda packet: packet.LabelLen),
    ]


class PartsField(PacketListField):
    """The messages of a compound, each as long as `Lengths` says."""

    def getfield(self, pkt: Any, s: bytes) -> tuple[bytes, list[Any]]:
        """Split a compound into its messages; one that does not decode is `Raw`."""
        parts: list[Packet] = []
        for length in pkt.Lengths:
            part = s[:length]
            s = s[length:]
            try:
                parts.append(Memberlist(part, _internal=1) if part else Raw())
            except Exception:  # noqa: BLE001  # scapy's own rule: what fails is Raw
                parts.append(Raw(part))
        return s, parts


class Lengths(FieldListField):
    """The length of each message in a compound; computed if not given."""

    def addfield(self, pkt: Any, s: bytes, val: Any) -> bytes:
        return super().addfield(
            pkt, s, val or [len(message) for message in pkt.Messages]
        )


class MemberlistCompound(LastLayer, Packet):
    """Several messages in one datagram, used to piggyback updates on probes."""

    name = "memberlist compound"
    fields_desc = [
        ByteEnumField("MessageType", 7, TYPES),
        FieldLenField("Num", None, count_of="Messages", fmt="B"),
        Lengths("Lengths", [], ShortField("", 0), count_from=lambda packet: packet.Num),
        PartsField("Messages", [], Memberlist),
    ]

    def mysummary(self) -> str:
        inside = [message.mysummary() for message in self.Messages]
        return f"memberlist compound of {len(inside)}: " + ", ".join(map(str, inside))


class PushNodeState(GoMap):
    """One member's entry in a push/pull (full state exchange) message."""

    name = "memberlist pushNodeState"
    fields_desc = keyed(
        Text("Name"),
        Host("Addr"),
        Value("Port"),
        Value("Meta"),
        Value("Incarnation"),
        Value("State"),
        Value("Vsn"),
    )


class NodeStates(PacketListField):
    """The members of a push/pull, as many as its header says."""

    def getfield(self, pkt: Any, s: bytes) -> tuple[bytes, list[Any]]:
        """Parse the member states in order; raise `IncompleteMessage` if truncated."""
        states: list[Packet] = []
        for _ in range(pkt.Nodes or 0):
            state = PushNodeState(s, _internal=1)
            s = bytes(state.payload)
            state.remove_payload()
            states.append(state)
        return s, states


class UserState(StrLenField):
    """The application state appended to a push/pull."""

    def getfield(self, pkt: Any, s: bytes) -> tuple[bytes, bytes]:
        """Read the `UserStateLen` bytes of application state in a push/pull."""
        if len(s) < (pkt.UserStateLen or 0):
            reason = "the state of the application does not end here"
            raise IncompleteMessage(reason)
        return super().getfield(pkt, s)


class MemberlistPushPull(Message):
    """A member's full membership state; the peer replies with its own."""

    name = "memberlist pushPull"
    fields_desc = [
        *_message(
            6,
            Value("Nodes", auto=lambda packet: len(packet.States)),
            Value("UserStateLen", auto=lambda packet: len(packet.UserState)),
            Value("Join"),
        ),
        NodeStates("States", [], PushNodeState),
        UserState(
            "UserState", b"", length_from=lambda packet: packet.UserStateLen or 0
        ),
    ]

    def mysummary(self) -> str:
        return f"memberlist pushPull of {len(self.States)} members"


# The first field of each layer is its type byte.
Memberlist.kinds = {
    cast(int, kind.fields_desc[0].default): kind
    for base in (Memberlist, Message, Wrapper)
    for kind in base.__subclasses__()
}
Memberlist.kinds[7] = MemberlistCompound
