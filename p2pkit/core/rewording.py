"""Strings that were reworded, and containers that accept both wordings as a key.

Programs and stored runs of earlier releases use the old wording, such as in
``counters.rejected["hit for no question"]``. Nothing is translated: a dict keeps the
wording under which an entry was added, and finds the entry under either.
"""

from enum import Enum
from typing import Any, Self, TypeVar

V = TypeVar("V")


class RewordedDict(dict[str, V]):
    """A dict in which the old and the new wording of a key name the same entry."""

    __slots__ = ()

    def _stored_key(self, key: Any) -> Any:
        other = _OTHER_WORDING.get(key)
        is_reworded = other is not None and super().__contains__(other)
        return other if is_reworded and not super().__contains__(key) else key

    def __contains__(self, key: object) -> bool:
        return super().__contains__(self._stored_key(key))

    def __getitem__(self, key: str) -> V:
        return super().__getitem__(self._stored_key(key))

    def __setitem__(self, key: str, value: V) -> None:
        super().__setitem__(self._stored_key(key), value)

    def __delitem__(self, key: str) -> None:
        super().__delitem__(self._stored_key(key))

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, dict):
            return NotImplemented
        respelled = {self._stored_key(key): value for key, value in other.items()}
        return len(self) == len(other) and super().__eq__(respelled)

    def __ne__(self, other: object) -> bool:
        return not self == other

    def get(self, key: str, default: Any = None, /) -> Any:
        """Return the value of a key in either wording, or else `default`."""
        return super().get(self._stored_key(key), default)

    def pop(self, key: str, /, *default: Any) -> Any:
        """Remove a key in either wording and return its value, or else the default."""
        return super().pop(self._stored_key(key), *default)

    def copy(self) -> Self:
        """Return a shallow copy that also accepts both wordings."""
        return type(self)(self)


class RewordedEnum(Enum):
    """An enum whose members are also found by the old wording of their values."""

    @classmethod
    def _missing_(cls, value: object) -> Self | None:
        new = NEW_WORDING.get(value) if isinstance(value, str) else None
        return next((member for member in cls if member.value == new), None)


NEW_WORDING = {
    # Rejection reasons: the core, and those that several protocols share
    "not one of our messages": "undecodable message",
    "hello twice": "duplicate hello",
    "claims to be us": "peer uses the local id",
    "answer to no question": "unsolicited response",
    "answer nobody waits for": "response to no pending request",
    "out of turn": "message in the wrong state",
    "walk longer than any of ours": "walk ttl above the limit",
    # Rejection reasons: DHTs
    "contact that leads away from the key": "contact that is no closer to the key",
    "lookup passed on too often": "lookup exceeded the hop limit",
    "request to an id that is not here": "request for an unknown local id",
    "answer of another kind than asked for": "response of the wrong type",
    "contact whose host is no address": "contact with an invalid IP address",
    "id that does not belong to its address": "id that does not match its address",
    "holds as many values as it may": "value store is full",
    "no id of 20 bytes": "missing or invalid 20-byte id",
    "a field is missing or no string": "missing or non-string field",
    "a field is missing or no number": "missing or non-integer field",
    "cut-off contact": "truncated contact",
    "cut-off infohash": "truncated infohash",
    "peers are no list": "peers are not a list",
    "item that does not fit its key": "item that does not match its key",
    # Rejection reasons: search
    "no name of a file": "invalid file name",
    "unknown kind": "unknown message type",
    "more than was asked for": "more results than requested",
    "longer than its file": "data beyond the file size",
    "no request": "invalid HTTP request line",
    "no answer": "invalid HTTP status line",
    "empty part": "empty range response",
    "content is not what its hash says": "content does not match its hash",
    "push for nobody": "push for an unknown servent",
    "too many files of a neighbor": "too many files from a neighbor",
    "pong for no ping": "unsolicited pong",
    "too far from home": "hop limit exceeded",
    "forged ttl": "ttl above the limit",
    "entries of other bits": "unsupported patch entry size",
    "patch beyond its table": "patch larger than its table",
    "table of another size": "unsupported table size",
    "patch of several kinds": "inconsistent or oversized patch sequence",
    "unknown packing": "unknown patch compression",
    "hit for no question": "hit for an unknown query",
    "word for no walker": "check reply for an unknown walker",
    "unreadable course": "malformed forwarding rule",
    "giv for no push": "unsolicited GIV",
    "no header": "malformed header line",
    "answer to no request": "unsolicited HTTP response",
    "no length": "missing or invalid Content-Length",
    "neither message nor text": "neither a binary message nor text",
    "no greeting": "invalid handshake line",
    # Rejection reasons: gossip and membership
    "too many calls in one round": "too many exchanges in one round",
    "digest that nobody asked for": "unsolicited digest",
    "too many wants in one round": "too many version requests in one round",
    "settles no offer of ours": "reply to an unknown offer",
    "news from a stranger": "message from a non-neighbor",
    "too many peers to call": "too many pending neighbor requests",
    "goodbye of a stranger": "disconnect from a non-neighbor",
    "asked too often": "message requested too often",
    "topic not ours": "topic not subscribed",
    "too many questions in one round": "too many pull requests in one round",
    "feedback on what it was not told": "unsolicited feedback",
    "name is no text": "name is not valid UTF-8",
    "table of the wrong shape": "malformed member table",
    "asked to ping a stranger": "indirect ping for a non-member",
    "too many pings for others": "too many indirect pings",
    "answer from somebody else": "response from the wrong peer",
    "belongs on a stream": "stream message in a datagram",
    "claim of a stranger": "update from a non-member",
    "another node has our name": "name conflict with the local node",
    "no message of serf": "unknown Serf message type",
    "message of serf too long": "Serf message too long",
    "no state of serf": "invalid Serf state",
    "state of serf on its own": "Serf state outside a push-pull",
    "not asked for on a stream": "unexpected message on a stream",
    "name of a member elsewhere": "member name in use at another address",
    "member at an impossible address": "member with an invalid address",
    "too many newcomers": "too many new members",
    "checksum wrong": "checksum mismatch",
    "compound ends early": "truncated compound message",
    "compressed message ends early": "truncated compressed message",
    "no message of streams": "invalid stream message type",
    "coordinate of other dimensions": "coordinate with the wrong dimensions",
    "coordinate below ground": "coordinate height not positive",
    "coordinate too far out": "coordinate too far from the origin",
    # Rejection reasons: NAT traversal, systems and labs
    "message out of place": "unexpected traversal message",
    "broken frame": "malformed frame",
    "another torrent": "unknown infohash",
    "another key": "encryption key mismatch",
    "no dictionary": "payload is not a dictionary",
    "ourselves, or banned": "own or banned peer id",
    "linked already": "duplicate connection",
    "bitfield of another size": "bitfield of the wrong size",
    "no question": "not a tracker request",
    "no question to a tracker": "malformed UDP tracker request",
    "asks for too much": "block too large or too many requests",
    "redirect to nowhere": "invalid redirect",
    "upload not theirs": "upload without a valid certificate",
    "result not theirs": "result not assigned to the host",
    "does not speak Noise": "Noise not supported",
    "does not speak yamux": "yamux not supported",
    "too much unfinished": "too much buffered data",
    "varint without end": "unterminated varint",
    "protobuf cut short": "truncated protobuf",
    "another peer id": "peer id mismatch",
    "false signature": "signature verification failed",
    "unknown kind of key": "unknown key type",
    "does not decrypt": "decryption failed",
    "stream number is taken": "stream id already in use",
    "gossip of another store": "gossip with different store settings",
    "has lied before": "peer sent invalid data earlier",
    "another show": "header of another stream",
    "not signed by our publisher": "not signed by the trusted publisher",
    "it does not begin with a whole PEX header": "missing or truncated PEX header",
    "its body does not match the type and lengths in its header": (
        "body does not match the header"
    ),
    "it asks for more peers than a node gives": "too many peers requested",
    # Drop reasons
    "no address of ours": "destination not allowed",
    "no node of this cluster": "address outside the cluster",
    "one-way cut": "one-way partition",
    # The values of enums
    "somebody named it; not asked yet": "returned by a peer; not queried yet",
    "asked, the answer may come any moment": "queried; waiting for the response",
    "asked, and late: another was asked meanwhile": (
        "queried and late; another peer was queried meanwhile"
    ),
    "asked, and late: its slot went to another": (
        "queried and late; its slot went to another peer"
    ),
    "did not answer in time, or refused": "timed out, or returned an error",
    "in the replacement cache, for the bucket is full": (
        "in the replacement cache, because the bucket is full"
    ),
    "nowhere, for a rule of the table keeps it out": (
        "rejected by a rule of the routing table"
    ),
    "the stream is there, and whoever opened it is to speak": (
        "connected; the initiator sends first"
    ),
    "we have said CONNECT": "sent CONNECT",
    "we have said 200 to an offer": "sent 200 in response to CONNECT",
    "both have said 200": "both sides sent 200",
    # The safeguards of the zoo
    "keeps what is deleted": "keeps tombstones",
    "gives what others lack": "pushes missing versions",
    "asks for what it lacks": "pulls missing versions",
    "writes with the time": "timestamps writes",
    "calls others": "starts exchanges",
    "offers again": "retransmits offers",
    "settles an offer once": "deduplicates offers",
    "drops who is silent": "drops silent peers",
    "copies again": "re-replicates values",
    "hears of a new predecessor": "handles notify",
    "forgets who is gone": "removes failed peers",
    "seeks who was lost": "rejoins through lost peers",
    "knows everybody": "connects to all nodes",
    "tells newcomers its topics": "sends subscriptions to new peers",
    "dials again": "reconnects",
    "passes messages on": "forwards messages",
    "searches far enough": "has a sufficient ttl",
    "looks for new neighbors": "replaces failed neighbors",
    "calls lost neighbors": "reconnects to lost neighbors",
    "looks after its views": "maintains its views",
    "has several copies": "replicates values",
    "names others": "returns closer contacts",
    "keeps what is put": "stores values",
    "keeps messages for who asks": "caches messages for grafts",
    "knows what it has seen": "detects duplicates",
    "keeps its hole open": "keeps NAT mappings alive",
    "asks for news": "pulls rumors",
    "sends its table anew": "resends its query table",
    "objects when it is suspected": "refutes suspicion",
    "calls the dead": "probes dead members",
    "suspects who is silent": "suspects silent members",
    "follows its springs": "applies spring forces",
    "asks for what it missed": "requests missed blocks",
    "passes blocks on": "relays blocks",
    "calls lost peers": "reconnects to lost peers",
    "bans who lies": "bans senders of corrupt pieces",
    "tells of new pieces": "announces new pieces",
    "tells newcomers its pieces": "sends its bitfield to new peers",
    "keeps what it heard too early": "buffers early messages",
    "looks after its peers": "runs periodic peer maintenance",
    "asks a second host": "replicates tasks",
    "pays by its own estimate": "grants credit by its own estimate",
    "hears who has a block": "handles block presence",
    "counts for each writer": "keeps a count per writer",
    "hands hints off": "performs hinted handoff",
    "has quorums that meet": "has overlapping quorums",
    "counts no stand-ins": "uses strict quorums",
    "trusts no clock": "reads versions before writing",
    "shows what it has": "sends buffer maps",
    "asks around near a deadline": "pulls segments near their deadline",
    "tells newcomers the release": "announces the release to new peers",
    "never goes back": "rejects rollbacks",
}
"""The new wording by the old one. No two entries may share either."""

_OTHER_WORDING = NEW_WORDING | {new: old for old, new in NEW_WORDING.items()}
