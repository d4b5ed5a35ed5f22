"""Trust: resolving a file name to the hash of its content.

What it shows: a hash protects a download only if the hash is authentic. With a
publisher's key, a signed list provides it. But an old, vulnerable release is signed
too, so the signature covers a version and a node rejects rollbacks. Without a key there
is only a vote, which withstands a corrupt copy but not many malicious peers.
Source: J. Samuel, N. Mathewson, J. Cappos, R. Dingledine, "Survivable Key Compromise in
Software Update Systems", CCS 2010 (TUF). Left out: expiry, several keys and roles.
Read next: ``fetching.py``.
"""

from collections import defaultdict
from collections.abc import Container, Iterable, Mapping

from msgspec.msgpack import encode

from p2pkit.core import Address, Context, Event, Recent, RemoteProtocolError
from p2pkit.core.libraries import sign, verify
from p2pkit.systems.updates.protocol.messages import (
    MAX_CATALOG_BYTES,
    Entry,
    Liar,
    Release,
)


class Released(Event, frozen=True):
    """The node adopted a new release."""

    version: int


class RollbackRefused(Event, frozen=True):
    """A peer offered an older release than ours: it is outdated or malicious."""

    peer: Address
    version: int


def signed(version: int, entries: tuple[Entry, ...], secret: bytes) -> Release:
    return Release(version, entries, sign(secret, encode((version, entries))))


class Trust:
    """The file entries that one node trusts, by name; `key` may be empty."""

    def __init__(self, ctx: Context, key: bytes) -> None:
        self.ctx = ctx
        self.key = key
        self.release: Release | None = None
        self.files: dict[str, Entry] = {}
        self.disputed: dict[str, list[Address]] = {}  # names whose vote is a tie
        self._reported = Recent[tuple[Address, bytes], None](1 << 14)

    @property
    def version(self) -> int:
        return self.release.version if self.release else 0

    def take(self, peer: Address, release: Release) -> bool:
        """Adopt a newer release signed by the publisher; return whether we did."""
        if not self.key or release == self.release:
            return False
        if not self.is_signed(release):
            raise RemoteProtocolError("not signed by the trusted publisher")
        if not self.is_newer(release):
            self.ctx.emit(RollbackRefused(peer, release.version))
            return False
        self.release = release
        self.files = {entry.name: entry for entry in release.entries}
        return True

    def is_signed(self, release: Release) -> bool:
        data = encode((release.version, release.entries))
        is_bounded = len(data) < MAX_CATALOG_BYTES + 16
        return is_bounded and verify(self.key, release.signature, data)

    def is_newer(self, release: Release) -> bool:
        return release.version > self.version

    def count_votes(
        self, catalogs: Mapping[Address, Iterable[Entry]], alive: Container[Address]
    ) -> None:
        """Pick each file's hash by majority vote, unless signed; report dissenters."""
        votes: dict[str, dict[Entry, list[Address]]] = defaultdict(dict)
        for peer, entries in catalogs.items():
            for entry in {entry.name: entry for entry in entries}.values():
                votes[entry.name].setdefault(entry, []).append(peer)
        if not self.key:
            self.files = {}
            self.disputed = {}
            for name, sides in votes.items():
                self._elect(name, sides, alive)
        for name, sides in votes.items():
            for entry, peers in sides.items():
                if entry.sha256 != self.files.get(name, entry).sha256:
                    self._report_liars([peer for peer in peers if peer in alive], entry)

    def _elect(
        self, name: str, sides: dict[Entry, list[Address]], alive: Container[Address]
    ) -> None:
        """Pick the entry with most votes; departed peers count, but lose a tie."""

        def weight(entry: Entry) -> tuple[int, int]:
            return len(sides[entry]), sum(peer in alive for peer in sides[entry])

        best, *others = sorted(sides, key=weight, reverse=True)
        if others and weight(others[0]) == weight(best):
            self.disputed[name] = sides[best] + sides[others[0]]
        else:
            self.files[name] = best

    def _report_liars(self, peers: list[Address], entry: Entry) -> None:
        who = "the publisher" if self.key else "most sharers"
        for peer in peers:
            if (peer, entry.id) not in self._reported:
                self._reported.put((peer, entry.id), None)
                self.ctx.emit(Liar(peer, entry.name, f"lists another hash than {who}"))
