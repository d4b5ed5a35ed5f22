"""What broadcast and publish/subscribe protocols share: message ids and limits."""

from hashlib import blake2b

from p2pkit.core.errors import LocalProtocolError

ID_BYTES = 16
"""Length of a message's id."""

MAX_TOPIC_LENGTH = 128

MAX_HOPS = 65_535


def next_hop(hops: int) -> int:
    """Count one more hop; at `MAX_HOPS` the count stops, but the message goes on."""
    return min(hops + 1, MAX_HOPS)


def message_id(topic: str, nonce: bytes, payload: bytes) -> bytes:
    """Return the id of a message: 16 bytes that bind topic, nonce and payload.

    Receivers compute the id themselves, so a payload cannot be sent under a false id.

    Examples
    --------
    >>> message_id("news", b"1", b"hello") == message_id("news", b"1", b"hello")
    True
    >>> message_id("news", b"1", b"hello") == message_id("new", b"s1", b"hello")
    False
    """
    name = topic.encode()
    head = len(name).to_bytes(2, "big") + len(nonce).to_bytes(2, "big")
    return blake2b(head + name + nonce + payload, digest_size=ID_BYTES).digest()


def require_payload(payload: bytes, most: int) -> None:
    """Raise `LocalProtocolError` for a payload that is too long to be sent."""
    if len(payload) > most:
        reason = (
            f"{len(payload)} bytes are more than one message may carry: send at most "
            f"{most}, or raise max_payload_bytes at every node"
        )
        raise LocalProtocolError(reason)


def require_topic(topic: str) -> None:
    """Raise `LocalProtocolError` for a topic that every peer would reject."""
    if len(topic) > MAX_TOPIC_LENGTH:
        reason = f"a topic has at most {MAX_TOPIC_LENGTH} characters, not {len(topic)}"
        raise LocalProtocolError(reason)
