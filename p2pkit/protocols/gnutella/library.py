"""Library: the files that a servent matches queries against.

A file matches if its name has every word of the query, in any order and case. With
one-hop replication, neighbors exchange file lists and answer for each other, so a
walker only has to come within one hop.
Source: RFC-Gnutella 0.6, section 2.2.7.3; Y. Chawathe et al., "Making Gnutella-like P2P
Systems Scalable", SIGCOMM 2003, section 3.2.
"""

import struct
from collections.abc import Iterable, Iterator
from hashlib import sha1
from typing import NamedTuple

from p2pkit.core import Dropped, LocalProtocolError, RemoteProtocolError, Timer, brief
from p2pkit.protocols.gnutella import messages
from p2pkit.protocols.gnutella.links import Link, Links
from p2pkit.protocols.gnutella.wire import PLAIN_TRAILER, read_results, write_results
from p2pkit.protocols.keywords import words as words

MAX_FILES = 10_000
MAX_FILE_BYTES = 1 << 20
MAX_NAME_BYTES = 255


class SharedFile(NamedTuple):
    """A shared file: its index (from 1), name, content and SHA-1."""

    number: int
    name: str
    data: bytes
    sha1: bytes


class Library:
    """The shared files, indexed by keyword."""

    def __init__(self) -> None:
        self.files: dict[int, SharedFile] = {}
        self._by_word: dict[str, set[int]] = {}
        self._by_sha1: dict[bytes, int] = {}  # the first file with each hash
        self.next_number = 1
        self._restored: dict[str, int] = {}  # numbers of files from before a restart

    def add(self, name: str, data: bytes = b"") -> SharedFile:
        """Share a file.

        Raises
        ------
        LocalProtocolError
            If the name is invalid, the file is too large, or the library is full.
        """
        kept = self.files.get(self._restored.pop(name, 0))
        if kept is not None and kept.data == data:
            return kept  # shared again after a restart: do not list it twice
        keywords = words(name)
        if (
            not keywords
            or len(name.encode()) > MAX_NAME_BYTES
            or not name.isprintable()
        ):
            reason = (
                f"invalid file name {brief(name)}: use one line of 1 to "
                f"{MAX_NAME_BYTES} bytes that contains a word"
            )
            raise LocalProtocolError(reason)
        if len(data) > MAX_FILE_BYTES or len(self.files) >= MAX_FILES:
            reason = (
                f"a library has up to {MAX_FILES:,} files of up to "
                f"{MAX_FILE_BYTES:,} bytes: {brief(name)} exceeds that limit"
            )
            raise LocalProtocolError(reason)
        shared = SharedFile(self.next_number, name, bytes(data), sha1(data).digest())
        self.next_number += 1
        self.files[shared.number] = shared
        self._by_sha1.setdefault(shared.sha1, shared.number)
        for word in keywords:
            self._by_word.setdefault(word, set()).add(shared.number)
        return shared

    def restore(self, files: Iterable[tuple[int, str, bytes]]) -> None:
        """Share saved files under their old numbers, so earlier hits stay valid."""
        numbers = {}
        for number, name, data in files:
            self.next_number = number
            numbers[name] = self.add(name, data).number
        self._restored = numbers

    def remove(self, number: int) -> None:
        if number not in self.files:
            reason = f"no file has the number {brief(number)}: pass what share returned"
            raise LocalProtocolError(reason)
        shared = self.files.pop(number)
        if self._by_sha1.get(shared.sha1) == number:
            del self._by_sha1[shared.sha1]
        for word in words(shared.name):
            self._by_word[word].discard(number)
            if not self._by_word[word]:
                del self._by_word[word]

    def find(self, text: str, limit: int) -> list[SharedFile]:
        """Return up to `limit` files whose names have all words of `text`."""
        sets = [self._by_word.get(word, set()) for word in words(text)]
        numbers = set.intersection(*sets) if sets else set()
        return [self.files[number] for number in sorted(numbers)[:limit]]

    def by_sha1(self, sha1: bytes) -> SharedFile | None:
        return self.files.get(self._by_sha1.get(sha1, 0))

    @property
    def words(self) -> list[str]:
        """All keywords of all file names, for the query routing table."""
        return sorted(self._by_word)

    @property
    def size_bytes(self) -> int:
        return sum(len(file.data) for file in self.files.values())

    def __len__(self) -> int:
        return len(self.files)


INDEX_QUERY = "    "
"""The index query, which lists all files; honored only from a direct neighbor."""


class Responder:
    """Answers queries from one servent's library."""

    def __init__(self, neighborhood: NeighborExchange) -> None:
        self.neighborhood = neighborhood
        self.me = neighborhood.ctx.me.address
        self.config = neighborhood.config
        self.library = neighborhood.library
        self.servent = messages.servent_guid(self.me)

    def hits_for(self, query: messages.Query) -> Iterator[messages.QueryHit]:
        """Yield the hits for a query, if any file matches."""
        matches = self._find(query)
        for start in range(0, len(matches), self.config.max_hits):
            part = matches[start : start + self.config.max_hits]
            yield messages.QueryHit(
                guid=query.guid,
                ttl=query.hops + 1,  # just enough to reach the originator
                address=self.me,
                results=tuple(_result(file) for file in part),
                servent=self.servent,
                speed=self.config.speed_kbit,
                trailer=PLAIN_TRAILER,
            )
        yield from self.neighborhood.answers(query)

    def _find(self, query: messages.Query) -> list[SharedFile]:
        if query.ext and (sha1 := messages.sha1_of(query.ext)):
            shared = self.library.by_sha1(sha1)
            return [] if shared is None else [shared]
        if query.text == INDEX_QUERY and (query.ttl, query.hops) == (1, 0):
            return list(self.library.files.values())
        matches = self.library.find(query.text, self.config.max_hits + 1)
        if len(matches) > self.config.max_hits:
            what = "matching files from its answer to a search"
            self.neighborhood.ctx.emit(Dropped(what, "add words, or raise max_hits"))
        return matches[: self.config.max_hits]


def _result(file: SharedFile) -> messages.Result:
    urn = messages.write_urn(file.sha1)
    return messages.Result(file.number, len(file.data), file.name, urn)


# Neighborhood: the degrees and file lists that neighbors exchange.
#
# Each servent announces its degree, and again when it changes, for random walks that
# are biased toward high-degree nodes.

DEGREE = 3
FILES = 4
MORE_FILES = 5

MAX_NEIGHBOR_FILES = 1_000
"""Maximum files remembered per neighbor."""

FILES_PER_MESSAGE = 100

BATCH_S = 0.5
"""How long changes to links or files are batched before neighbors are notified."""


class NeighborExchange:
    """A servent's exchange of degrees and file lists with its neighbors."""

    def __init__(self, links: Links, library: Library) -> None:
        self.ctx = links.ctx
        self.config = links.config
        self.links = links
        self.library = library
        self._files: dict[Link, list[tuple[frozenset[str], messages.Result]]] = {}
        self._sent_degree: dict[Link, int] = {}  # the degree last sent to each neighbor
        self._has_changed = False
        self._timer: Timer | None = None

    def on_up(self, link: Link) -> None:
        """Record a new neighbor's degree, and send it our file list if enabled."""
        value = link.greeting.header("x-links") or link.greeting.header("x-degree")
        if value.isascii() and value.isdigit() and len(value) < 6:
            link.degree = int(value)
        if link.is_p2pkit:
            self._sent_degree[link] = self.config.degree
            if self.config.one_hop:
                self._send_files(link)
        self._schedule_update()

    def on_down(self, link: Link) -> None:
        self._files.pop(link, None)
        self._sent_degree.pop(link, None)
        if link.is_open:
            self._schedule_update()

    def on_change(self) -> None:
        if self.config.one_hop:
            self._has_changed = True
            self._schedule_update()

    def on_vendor(self, link: Link, message: messages.Vendor) -> None:
        """Handle a neighbor's vendor message; those of other vendors are ignored.

        Raises `RemoteProtocolError` if it is malformed or lists too many files.
        """
        if message.vendor != messages.VENDOR:
            return
        try:
            if message.selector == DEGREE:
                (link.degree,) = struct.unpack("<H", message.data)
            elif message.selector in (FILES, MORE_FILES) and self.config.one_hop:
                self._on_files(link, message)
        except (struct.error, IndexError, ValueError) as error:
            raise RemoteProtocolError("malformed payload") from error

    def answers(self, query: messages.Query) -> Iterator[messages.QueryHit]:
        """Yield hits on behalf of our neighbors (one-hop replication)."""
        wanted = words(query.text) if self._files else frozenset()
        if wanted:
            for link, files in self._files.items():
                if matches := [result for known, result in files if wanted <= known]:
                    yield messages.QueryHit(
                        guid=query.guid,
                        ttl=query.hops + 1,
                        address=link.peer,
                        results=tuple(matches[: self.config.max_hits]),
                        servent=messages.servent_guid(link.peer),
                        trailer=PLAIN_TRAILER,
                    )

    def stop(self) -> None:
        if self._timer is not None:
            self._timer.cancel()

    def _schedule_update(self) -> None:
        if self._timer is None:
            self._timer = self.ctx.after(BATCH_S, self._send_updates)

    def _send_updates(self) -> None:
        self._timer = None
        degree = len(self.links.open())
        has_changed = self._has_changed
        self._has_changed = False
        for link, sent in list(self._sent_degree.items()):
            if sent != degree:
                self._sent_degree[link] = degree
                self._send(link, DEGREE, struct.pack("<H", min(degree, 0xFFFF)))
            if has_changed:
                self._send_files(link)

    def _send_files(self, link: Link) -> None:
        shared = list(self.library.files.values())[:MAX_NEIGHBOR_FILES]
        for start in range(0, len(shared) or 1, FILES_PER_MESSAGE):
            some = shared[start : start + FILES_PER_MESSAGE]
            results = [
                messages.Result(file.number, len(file.data), file.name) for file in some
            ]
            selector = MORE_FILES if start else FILES
            self._send(link, selector, write_results(results))

    def _on_files(self, link: Link, message: messages.Vendor) -> None:
        results, _ = read_results(message.data, 0, len(message.data), FILES_PER_MESSAGE)
        known = [] if message.selector == FILES else self._files.get(link, [])
        if len(known) + len(results) > MAX_NEIGHBOR_FILES:
            raise RemoteProtocolError("too many files from a neighbor")
        self._files[link] = known + [(words(result.name), result) for result in results]

    def _send(self, link: Link, selector: int, data: bytes) -> None:
        guid = messages.new_guid(self.ctx.rng)
        self.ctx.send_stream(link.stream, messages.vendor_message(guid, selector, data))
