"""Host cache: addresses of other servents, as reported by peers.

Addresses come from ``X-Try`` headers, Pongs and incoming links, and any of them may be
false. So the cache is small, evicts the oldest entry, limits entries per host, and
ignores impossible addresses. Only servents that we were linked to are advertised, so a
false address spreads at most one hop.
Source: RFC-Gnutella 0.6, section 2.1.
"""

from collections.abc import Collection, Iterable
from functools import lru_cache
from ipaddress import IPv4Address

from p2pkit.core import Address, Recent, Rng, format_address

MAX_HOSTS = 200
MAX_TRY_HOSTS = 10
"""Maximum addresses in an ``X-Try`` header."""

DEFAULT_PORT = 6346
"""The port assumed for an address that is given without one."""


class HostCache:
    """The addresses that a servent might try, the newest last.

    `me`, our own address, is never kept. `max_per_host` limits the addresses of one
    host. `limit` bounds both the reported and the confirmed addresses.
    """

    def __init__(
        self, me: Address, max_per_host: int = MAX_HOSTS, limit: int = MAX_HOSTS
    ) -> None:
        self.me = me
        self.max_per_host = max_per_host
        self._reported: Recent[Address, None] = Recent(limit)
        self._confirmed: Recent[Address, None] = Recent(limit)

    def add(self, address: Address) -> None:
        """Keep an address that a peer has reported."""
        if address == self.me or not is_valid_address(address):
            return
        if address in self._reported:
            del self._reported[address]
        elif (
            sum(known[0] == address[0] for known in self._reported) >= self.max_per_host
        ):
            return
        self._reported.put(address, None)

    def confirm(self, address: Address) -> None:
        """Mark an address as confirmed, because we had a link to it."""
        self.add(address)
        self._confirmed.pop(address, None)
        self._confirmed.put(address, None)

    def forget(self, address: Address) -> bool:
        """Remove an address; return whether it was cached."""
        self._confirmed.pop(address, None)
        return self._reported.pop(address, self) is None

    def pick(self, rng: Rng, count: int, but: Collection[Address]) -> list[Address]:
        """Return up to `count` addresses at random, none of those in `but`."""
        able = [address for address in self._reported if address not in but]
        return rng.sample(able, min(count, len(able)))

    def newest(self, count: int = MAX_TRY_HOSTS) -> list[Address]:
        """Return the most recently confirmed addresses, for an ``X-Try`` header."""
        return list(self._confirmed)[: -count - 1 : -1]

    def known(self) -> list[Address]:
        """Return all cached servent addresses, the newest first."""
        return list(self._reported)[::-1]

    def __len__(self) -> int:
        return len(self._reported)


def is_valid_address(address: Address) -> bool:
    """Return whether an address is a unicast IPv4 host with a valid port.

    Examples
    --------
    >>> is_valid_address(("127.0.0.9", 6346)), is_valid_address(("224.0.0.1", 6346))
    (True, False)
    """
    first = int(address[0].partition(".")[0])
    return 0 < first < 224 and 0 < address[1] < 65_536


def write_hosts(addresses: Iterable[Address]) -> str:
    return ",".join(format_address(address) for address in addresses)


def read_hosts(text: str, limit: int = MAX_TRY_HOSTS) -> list[Address]:
    """Parse the addresses in a header, skipping malformed ones.

    Examples
    --------
    >>> read_hosts("127.0.0.2:6347 2003-05-21T20:00Z, nonsense,127.0.0.3:99999")
    [('127.0.0.2', 6347)]
    """
    parts = text.split(",", limit)[:limit] if text else ()
    return [address for address in map(read_host, parts) if address is not None]


@lru_cache(1 << 14)  # peers report the same few addresses repeatedly
def read_host(text: str) -> Address | None:
    """Return an address written as ``HOST:PORT`` or ``HOST``, or None."""
    host, colon, port = text.strip().partition(" ")[0].partition(":")
    port = port if colon else str(DEFAULT_PORT)
    if not (port.isascii() and port.isdigit() and 0 < int(port[:6]) <= 65_535):
        return None
    try:
        return str(IPv4Address(host)), int(port)
    except ValueError:
        return None
