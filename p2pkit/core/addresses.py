"""Addresses, ids, contacts, and the allowlist that confines attackers.

An address is a plain tuple because one is created for every incoming datagram, and
because sockets accept it directly. Hosts are numeric, never names, so a running
protocol never waits for DNS.
"""

import ipaddress
from collections.abc import Iterable, Iterator
from typing import Any, Self

import msgspec

from p2pkit.core.errors import LocalProtocolError, P2PError, brief

Address = tuple[str, int]
"""A numeric IPv4 or IPv6 host and a port in ``[0, 65535]``."""


def parse_address(text: str) -> Address:
    """Parse ``HOST:PORT``, or ``[HOST]:PORT`` for IPv6.

    Raises
    ------
    LocalProtocolError
        If the host is not a numeric address or the port not in ``[0, 65535]``.

    Examples
    --------
    >>> parse_address("127.0.0.1:6881")
    ('127.0.0.1', 6881)
    >>> parse_address("[::1]:6881")
    ('::1', 6881)
    """
    host, _, port = text.strip().rpartition(":")
    host = host.removeprefix("[").removesuffix("]")
    try:
        host = str(ipaddress.ip_address("127.0.0.1" if host == "localhost" else host))
        number = int(port)
    except ValueError:
        number = -1
    if not 0 <= number <= 0xFFFF:
        reason = (
            f"{brief(text)} is not an address: write HOST:PORT with a numeric host and "
            "a port from 0 to 65535, such as 127.0.0.1:6881 or [::1]:6881"
        )
        raise LocalProtocolError(reason)
    return host, number


def format_address(address: Address) -> str:
    """Format an address as ``HOST:PORT``, with IPv6 hosts in brackets.

    Examples
    --------
    >>> format_address(("::1", 6881))
    '[::1]:6881'
    """
    host, port = address
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


# Ids: the positions of nodes and data in the id space.
#
# A node id and a key are numbers in the same id space. Protocols compute with plain
# ``int``; users see and type an `Id`, an ``int`` that prints as hexadecimal.


class Id(int):
    """A number in an id space, shown in hexadecimal.

    Examples
    --------
    >>> key = Id.parse("aaf4c61ddcc5e8a2dabede0f3b482cd9aea9434d")
    >>> key
    Id(aaf4c61d…)
    >>> key.hex()
    'aaf4c61ddcc5e8a2dabede0f3b482cd9aea9434d'
    >>> key == int(key)
    True
    """

    __slots__ = ()

    @classmethod
    def parse(cls, value: int | bytes | str) -> Self:
        """Create an id from an integer, big-endian bytes or a hexadecimal string.

        Raises `ValueError` if `value` is negative, or a string that is not hexadecimal.
        """
        if isinstance(value, bytes):
            return cls(int.from_bytes(value, "big"))
        number = int(value, 16) if isinstance(value, str) else int(value)
        if number < 0:
            message = f"an id is a number from 0 upward, not {number}"
            raise ValueError(message)
        return cls(number)

    def hex(self, id_bits: int = 160) -> str:
        """Return the id as ``id_bits / 4`` hexadecimal digits."""
        return f"{int(self):0{id_bits // 4}x}"

    def __repr__(self) -> str:
        rest = "…" if self >= 2**32 else ""
        return f"Id({id_text(self)}{rest})"


def short(number: int, id_bits: int = 160) -> str:
    """Return the first 8 hexadecimal digits of an id, for display.

    Examples
    --------
    >>> short(0xAAF4C61DDCC5E8A2DABEDE0F3B482CD9AEA9434D)
    'aaf4c61d'
    """
    return f"{int(number):0{id_bits // 4}x}"[:8]


def id_text(number: int) -> str:
    """Return 8 digits of an id of unknown width; a lab's has at most 32 bits."""
    return short(number, 32 if int(number) < 2**32 else 160)


# Contacts: how to reach a peer.


class Contact(msgspec.Struct, frozen=True, gc=False, cache_hash=True):
    """A peer's id and address.

    The time it was last seen is kept by the bucket or view that holds the contact.
    """

    id: int
    address: Address

    def __str__(self) -> str:
        return f"{id_text(self.id)}@{format_address(self.address)}"


class Edge(msgspec.Struct, frozen=True, gc=False):
    """A link to a neighbor in the overlay graph: its role and its contact."""

    kind: str  # the role, such as ``bucket``, ``successor``, ``finger`` or ``active``
    to: Contact  # the neighbor


# Targets: the only addresses that attackers and crafted packets may be sent to.
#
# Attack code may only target nodes of its own cluster. Every sender checks this
# allowlist first: the drivers, for each message in a cluster that has attackers, and
# the code that sends crafted packets. No other path or option bypasses the check.
#
# A spoofed source is also a target, because the reply goes there. Attackers can also
# advertise addresses that *other* nodes then contact, so in a cluster with attackers
# the honest nodes are restricted to the same addresses.

OUTSIDE_CLUSTER = "address outside the cluster"
"""The drop reason that drivers count for a message to a forbidden address."""


class ForbiddenTarget(P2PError):
    """Attack code targeted something that is not a node of its own cluster.

    Parameters
    ----------
    target : object
        The address, or the value given in place of one.
    """

    def __init__(self, target: object) -> None:
        super().__init__(self._format_message(target))
        self.target = target

    def __reduce__(self) -> tuple[Any, ...]:
        # Pickled by host processes; the constructor takes the target, not the message.
        return type(self), (self.target,)

    def _format_message(self, target: object) -> str:
        return (
            f"{brief(target)} is no node of this cluster, so nothing was sent: "
            "attackers and crafted packets reach the nodes of their own cluster and "
            "nothing else; take an address from cluster.addresses"
        )


class Unconfined(ForbiddenTarget):
    """An attacker was started outside a cluster; `target` is its class name."""

    def _format_message(self, target: object) -> str:
        return (
            f"{target} is an attacker and runs only among the nodes of a cluster, "
            "which confines it: add it with cluster.add_attackers(...)"
        )


def require_confined(protocol_class: Any, targets: Targets | None) -> None:
    """Raise `Unconfined` for an attacker class if there is no allowlist of targets.

    A class declares itself an attacker with ``is_attacker = True``.
    """
    if targets is None and getattr(protocol_class, "is_attacker", False):
        raise Unconfined(protocol_class.__name__)


class Targets:
    """The allowlist of a cluster's node addresses, updated as nodes join and leave.

    Only the exact host and port at which a node listens is a target: no host name,
    no other spelling of the address, no other port of the same host.

    Parameters
    ----------
    addresses : iterable of Address
        The addresses of the nodes that are already listening.

    Examples
    --------
    >>> targets = Targets([("127.1.0.1", 6881)])
    >>> targets.require(("127.1.0.1", 6881))
    ('127.1.0.1', 6881)
    >>> ("127.1.0.1", 53) in targets, ("localhost", 6881) in targets
    (False, False)
    """

    __slots__ = ("_addresses", "_hosts")

    def __init__(self, addresses: Iterable[Address] = ()) -> None:
        self._addresses: dict[Address, Address] = {}
        self._hosts: dict[str, int] = {}
        self.add(*addresses)

    def __contains__(self, address: object) -> bool:
        return self.find(address) is not None  # type: ignore[arg-type]

    def __iter__(self) -> Iterator[Address]:
        return iter(self._addresses)

    def __len__(self) -> int:
        return len(self._addresses)

    def __repr__(self) -> str:
        return f"<Targets: {len(self)} nodes>"

    def add(self, *addresses: Address) -> None:
        """Add addresses at which nodes of the cluster are now listening."""
        for address in addresses:
            if address not in self._addresses:
                host = address[0]
                self._addresses[address] = address
                self._hosts[host] = self._hosts.get(host, 0) + 1

    def discard(self, *addresses: Address) -> None:
        """Remove the addresses of departed nodes; other programs may reuse them."""
        for address in addresses:
            if self._addresses.pop(address, None) is not None:
                self._hosts[address[0]] -= 1

    def has_host(self, host: str) -> bool:
        """Return whether a node listens on any port of `host`.

        An incoming stream comes from an ephemeral port, so only its host can be
        checked.
        """
        return self._hosts.get(host, 0) > 0

    def find(self, address: Address) -> Address | None:
        """Return the registered address equal to `address`, or None.

        Send to the returned value, not to the argument: attack code may pass an object
        whose ``__eq__`` lies.
        """
        try:
            return self._addresses.get(address)
        except TypeError:  # unhashable
            return None

    def require(self, address: Address) -> Address:
        """Return the address as `find` does.

        Raises `ForbiddenTarget` if no node of the cluster listens there.
        """
        if (listener := self.find(address)) is None:
            raise ForbiddenTarget(address)
        return listener
