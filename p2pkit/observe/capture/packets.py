"""`Packets`, the notebook interface to a capture file, and its JSON sidecar `Note`.

All results are computed lazily. Read next: ``reading.py``.
"""

import logging
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from importlib import import_module
from itertools import compress, count, islice
from operator import attrgetter
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple, Self, cast, overload

import msgspec

from p2pkit.core import CaptureError, Codec, Counters, validate
from p2pkit.core.errors import os_errors_as
from p2pkit.core.libraries import install_line
from p2pkit.observe.capture.balance import Balance
from p2pkit.runtime.files import decode_text, require_writable, save_file, user_path

if TYPE_CHECKING:
    import pandas as pd

    from p2pkit.observe.capture.files import Records
    from p2pkit.observe.capture.layers.binding import Packet, PacketList
    from p2pkit.observe.capture.ledger import Ledger
    from p2pkit.observe.capture.messages import Conversation, Messages
    from p2pkit.observe.capture.reading import Reading
    from p2pkit.observe.frames import Film, MessageTransit


RECENT_RINGS = 4
"""Number of ring blocks, 1 MiB each, that `Packets.recent` reads."""

NO_PACKETS_YET = "no packet yet, as far as the file goes"

_PACKET_LIST_METHODS = (
    "afterglow", "conversations", "diffplot", "filter", "getlayer", "hexdump", "hexraw",
    "make_lined_table", "make_table", "make_tex_table", "multiplot", "nsummary",
    "nzpadding", "padding", "pdfdump", "plot", "psdump", "rawhexdump", "replace",
    "sessions", "show", "sr", "summary", "svgdump",
)  # fmt: skip
"""The methods that scapy provides; listed, so that other names do not import it."""


class Packets:
    """The packets of one capture, in order of arrival.

    They stay as they were when the file was opened or the capture ended, even if the
    file is replaced. Only a file without a note, which a program such as tcpdump may
    still be writing, is followed as it grows.

    Iteration, ``packets[UDP]`` and the methods of scapy's `PacketList`, such as
    ``summary()``, dissect the packets with scapy.

    Parameters
    ----------
    path : path
        The capture file: pcapng or pcap, optionally gzipped.

    Attributes
    ----------
    path : Path
        The file, which Wireshark and scapy open too.
    note : Note or None
        The capture's metadata; None for a third-party file.
    protocol : type, str or None
        The nodes' protocol; set it if the capture has no note.
    """

    protocol: type[Any] | str | None = None

    def __init__(self, path: str | os.PathLike[str]) -> None:
        self.path = user_path(path)
        self.note: Note | None = None
        self._why_no_note = "the file was made elsewhere"
        self._is_running = False  # while it is, results follow the file
        self._replaces: Path | None = None  # an old capture, while `path` is a draft
        self._records: Records | None = None
        self._stamp = (0, 0)  # of the file that `_records` was read from
        self._unrelated_stamp = (0, 0)  # of a later file, which need not be read again

    @classmethod
    def open(cls, path: str | os.PathLike[str]) -> Self:
        """Open a capture file.

        Raises
        ------
        CaptureError
            If there is no such file, or it is not a capture.
        """
        packets = cls(path)
        note = read(packets.path)
        records = packets.records
        if note is not None and (difference := _difference(note, records)):
            packets._why_no_note = (
                f"the note {metadata_path(packets.path).name} is ignored, because "
                f"{difference}"
            )
            logging.getLogger("p2pkit").warning(
                "%s: %s; set .protocol to decode the messages",
                packets.path.name,
                packets._why_no_note,
            )
        else:
            packets.note = note
        return packets

    @classmethod
    def sample(cls, name: str) -> Self:
        """Open a sample capture shipped with p2pkit, such as ``kademlia``.

        Raises
        ------
        CaptureError
            If there is none of that name; the message lists the samples.
        """
        return cls.open(sample_path(name))

    @property
    def source(self) -> str:
        """The capture method: ``ring``, ``dumpcap``, ``tap``, or else ``file``."""
        return self.note.source if self.note else "file"

    @property
    def why(self) -> str:
        """The reason why the capture method in `source` was chosen."""
        return self.note.why if self.note else self._why_no_note

    @property
    def balance(self) -> Balance:
        """The packet accounting: the counters of the kernel and of the nodes.

        Raises
        ------
        CaptureError
            If the capture has no counts, or is still running.
        """
        if self.note is None:
            why = "the capture has not ended" if self._is_running else self._why_no_note
            reason = f"{self.path.name} has no balance: {why}"
            raise CaptureError(reason)
        return self.note.balance

    def data(self, index: int) -> bytes:
        """Return the bytes of a packet from its link header on.

        Raises
        ------
        IndexError
            If the index is out of range.
        """
        return self.record(index).data

    def record(self, index: int) -> PacketRecord:
        """Return a packet's bytes with its timestamp, wire length and link type.

        Raises
        ------
        IndexError
            If the index is out of range.
        """
        records = self.records
        last = len(records) - 1
        if not -last - 1 <= index <= last:
            reason = f"there is no packet {index}: they are numbered 0 to {last}"
            raise IndexError(reason)
        return PacketRecord(
            int(records.at_ns[index]),
            int(records.wire[index]),
            records.packet(index),
            int(records.link[index]),
        )

    def packets(self, mask: Any = None, limit: int | None = None) -> "PacketList":
        """Return the selected packets, dissected, as a scapy `PacketList`.

        Parameters
        ----------
        mask : array or Series of bool, optional
            One boolean for each packet, such as a condition on `table`; all if not
            given.
        limit : int, optional
            The maximum number of packets. Dissecting takes about 0.2 ms a packet.

        Raises
        ------
        CaptureError
            If scapy is not installed, or the mask has the wrong length.
        """
        if mask is not None and len(mask) != len(self):
            reason = (
                f"the mask has {len(mask):,} truths for {len(self):,} packets: make it "
                "from this capture's own table"
            )
            raise CaptureError(reason)
        wanted = range(len(self)) if mask is None else compress(count(), mask)
        binding = import_layers("binding")
        return cast("PacketList", binding.packet_list(self, islice(wanted, limit)))

    def __len__(self) -> int:
        return len(self.records)

    @overload
    def __getitem__(self, index: int) -> "Packet": ...

    @overload
    def __getitem__(self, index: "slice | type[Packet]") -> "PacketList": ...

    def __getitem__(self, index: "int | slice | type[Packet]") -> "Packet | PacketList":
        wanted = (
            "packets are selected by a number, a slice or a layer class such as UDP"
        )
        validate(not isinstance(index, str), wanted, index, TypeError)
        if isinstance(index, type):
            return cast("PacketList", self.packets()[index])
        binding = import_layers("binding")
        if isinstance(index, slice):
            some = range(len(self))[index]
            return cast("PacketList", binding.packet_list(self, some))
        return cast("Packet", binding.dissect(self, index))

    def __iter__(self) -> Iterator[Packet]:
        return (self[index] for index in range(len(self)))

    def __add__(self, other: Packets | PacketList) -> PacketList:
        return self[:] + other[:]

    def __getattr__(self, name: str) -> Any:
        if name in _PACKET_LIST_METHODS:
            return getattr(self.packets(), name)
        if name == "read":  # scapy takes what is not a `PacketList` for an open file
            reason = (
                "a capture is not an open file, and has no attribute 'read': write "
                "sniff(offline=packets.packets()), or give str(packets.path)"
            )
            raise AttributeError(reason)
        return object.__getattribute__(self, name)  # raises the usual error

    def __repr__(self) -> str:
        from p2pkit.observe.capture.links import unsupported_links
        from p2pkit.protocols.registry import named

        parts = [f"{len(self):,} in {self.path.name}, from {self.source}"]
        if unread := unsupported_links(self.records.link):
            parts.append(f"links that are not looked through: {', '.join(unread)}")
        protocol = self.protocol or (self.note and self.note.protocol)
        if protocol and isinstance(protocol, str) and named(protocol) is None:
            parts.append(
                f"the protocol {protocol} is unknown here: set .protocol to its class "
                "to decode the messages"
            )
        if self.damage:
            parts.append(self.damage)
        if self.note is None and self.records.dropped:
            parts.append(f"incomplete: its recorder dropped {self.records.dropped:,}")
        return f"<Packets: {'; '.join(parts)}>"

    def table(self) -> "pd.DataFrame":
        """Return a table with one row per packet; see `capture.reading.table`."""
        from p2pkit.observe.capture.reading import table

        return table(self.reading)

    def messages(self) -> "pd.DataFrame":
        """Return a table with one row per message, from datagrams and streams."""
        from p2pkit.observe.capture.messages import messages_table

        return messages_table(self.said)

    def streams(self) -> "pd.DataFrame":
        """Return a table with one row per TCP stream, with its byte counts."""
        from p2pkit.observe.capture.messages import streams_table

        return streams_table(self.said)

    def ledger(self) -> "Ledger":
        """Return an itemized account of payload and overhead bytes on the wire."""
        from p2pkit.observe.capture.ledger import ledger

        return ledger(self.said, self.note)

    def between(self, a: int | str, b: int | str, limit: int = 200) -> "Conversation":
        """Return the packets between two nodes, decoded and printable.

        Parameters
        ----------
        a, b : int or str
            The nodes: their numbers, their names, or ``HOST:PORT``.
        limit : int
            The maximum number of packets; the latest are kept.

        Raises
        ------
        CaptureError
            If there is no node of that number.
        """
        from p2pkit.observe.capture.messages import Conversation

        return Conversation(self.said, self._name(a), self._name(b), limit)

    def recent(self, a: str, b: str, limit: int = 30) -> str:
        """Return the latest packets between two nodes as text, newest first.

        This is cheap during a running capture, because only its end is read.

        Parameters
        ----------
        a, b : str
            The nodes, as ``HOST:PORT``.
        limit : int
            The maximum number of packets.
        """
        from p2pkit.observe.capture.messages import Conversation, Messages

        is_whole = self.note is not None or not self._is_running
        messages = self.said if is_whole else Messages(self._read(RECENT_RINGS))
        conversation = Conversation(messages, a, b, limit)
        return (
            "\n\n".join(reversed([str(packet) for packet in conversation]))
            or NO_PACKETS_YET
        )

    def _name(self, node: int | str) -> str:
        if isinstance(node, str):
            return node
        names = sorted(self.note.names) if self.note is not None else []
        if not 0 <= node < len(names):
            reason = (
                f"there is no node {node} in {self.path.name}, which knows "
                f"{len(names)} by number: say HOST:PORT instead"
            )
            raise CaptureError(reason)
        return names[node]

    @property
    def flights(self) -> "list[MessageTransit]":
        """A send and receive record for every message, for space-time diagrams."""
        from p2pkit.observe.capture.replay import flights

        return flights(self.said)

    @property
    def codec(self) -> Codec | None:
        """The codec that decodes the messages; None if the protocol is unknown."""
        wire = self.reading.wire
        return wire.codec if wire is not None else None

    def film(self, step_s: float | None = None) -> "Film":
        """Return the capture as a playable recording of the traffic between nodes.

        Parameters
        ----------
        step_s : float, optional
            Seconds of the run per frame; 1/400 of the capture's duration if not
            given.
        """
        from p2pkit.observe.capture.replay import film

        return film(self.said, step_s)

    def wireshark(self) -> str:
        """Open the file in Wireshark; return a status message or instructions."""
        if self._has_other_file():
            return (
                f"{self.path} has changed since these packets were read: to see what "
                "it holds now, open it again with Packets.open"
            )
        return open_in_wireshark(self.path)

    def _has_other_file(self) -> bool:
        """Return whether the file no longer holds the packets that were read."""
        if self._records is None or self._is_running:
            return False
        len(self)  # follows a file that has grown
        return _file_stamp(self.path) != self._stamp

    @property
    def said(self) -> "Messages":
        """The parsed messages that underlie the tables, with their bytes."""
        from p2pkit.observe.capture.messages import Messages

        reading = self.reading
        messages: Messages | None = self.__dict__.get("_messages")
        if messages is None or messages.reading is not reading:
            messages = self.__dict__["_messages"] = Messages(reading)
        return messages

    @property
    def damage(self) -> str:
        """A description of the unreadable part of the file; empty if there is none."""
        return self.records.damage

    @property
    def records(self) -> "Records":
        """The index of the packets, with their bytes; its arrays are read-only."""
        from p2pkit.observe.capture.files import read_records

        stamp = _file_stamp(self.path)
        if self._records is None or (self._is_running and stamp != self._stamp):
            self._records = read_records(self.path)
            self._stamp = stamp
        elif self.note is None and stamp not in (self._stamp, self._unrelated_stamp):
            self._unrelated_stamp = stamp
            with suppress(CaptureError):  # it is no capture now, so it has not grown
                if (latest := read_records(self.path)).continues(self._records):
                    self._records = latest
                    self._stamp = stamp
        return self._records

    @property
    def reading(self) -> "Reading":
        """The parsed columns for all tables; its arrays are read-only."""
        records = self.records
        protocol, reading = self.__dict__.get("_reading", (None, None))
        if (
            reading is None
            or reading.records is not records
            or protocol != self.protocol
        ):
            reading = self._read()
            self.__dict__["_reading"] = self.protocol, reading
        return cast("Reading", reading)

    def _read(self, max_rings: int = 0) -> Reading:
        from p2pkit.observe.capture.files import read_records
        from p2pkit.observe.capture.reading import Reading

        note = self.note
        if note is None:
            some = read_records(self.path, max_rings) if max_rings else self.records
            return Reading(some, self.protocol)
        protocol = self.protocol or note.protocol or None
        names = note.ends | note.listening
        began_ns = round(note.epoch_s * 1e9) if note.epoch_s else None
        return Reading(self.records, protocol, names, began_ns)


class PacketRecord(NamedTuple):
    """A packet as stored in a capture file."""

    at_ns: int
    wire_bytes: int
    data: bytes
    link: int


def _file_stamp(path: Path) -> tuple[int, int]:
    """Return a file's mtime and size; zeros if missing, which the reader reports."""
    if not path.exists():
        return 0, 0
    status = path.stat()
    return status.st_mtime_ns, status.st_size


def import_layers(name: str) -> Any:
    """Import a module of ``p2pkit.observe.capture.layers`` on demand.

    Scapy takes a quarter of a second to import and has a different license, so it is
    imported only when needed, and other features work without it.

    Raises `CaptureError` if scapy is not installed.
    """
    try:
        return import_module(f"p2pkit.observe.capture.layers.{name}")
    except ModuleNotFoundError as error:
        if error.name is None or error.name.partition(".")[0] != "scapy":
            raise
        reason = (
            "scapy, which builds packets and takes them apart, is not installed: "
            + install_line("capture")
        )
        raise CaptureError(reason) from error


# --- notes: metadata that the capture file does not hold ---


class Note(msgspec.Struct, frozen=True, kw_only=True):
    """A capture's metadata, stored in a JSON file with the same stem."""

    source: str  # the capture method: ``ring``, ``dumpcap`` or ``tap``
    why: str  # why that method was chosen
    balance: Balance  # packet counts from the kernel, the file and the nodes
    names: dict[str, str] = {}  # ``HOST:PORT`` of every node, by name
    # Node names by the source ``HOST:PORT`` of their streams, if nodes share a host
    ends: dict[str, str] = {}
    # The protocol's module and class name; empty if unknown
    protocol: str = ""
    # ``datagram``, ``stream`` or ``both``; empty if unknown
    carrier: str = ""
    network: str = "host"  # ``host`` or ``private``
    # The captured interface, and the packet filter; empty means all packets
    interface: str = ""
    filter: str = ""
    mtu: int = 0  # the interface's MTU in bytes; 0 if unknown
    # Whether segmentation offload is on, so that TCP segments may exceed the MTU
    offload: bool | None = None
    # The clock of the packet timestamps
    clock: str = "CLOCK_REALTIME, nanoseconds since 1970"
    # When the run began, in seconds since 1970 by that clock; 0 if there was none
    epoch_s: float = 0.0
    # When the capture began and ended, in seconds of the run
    began_s: float = 0.0
    ended_s: float = 0.0
    # Each node's counters at those two times, by name; unreachable nodes are omitted
    before: dict[str, Counters] = {}
    after: dict[str, Counters] = {}
    # Node names by the addresses that they had before churn replaced them
    departed: dict[str, str] = {}
    # Identifies the packets that the note describes; absent from older notes
    checksum: int | None = None

    @property
    def listening(self) -> dict[str, str]:
        """Node names by every address that they listened at."""
        return self.departed | {where: name for name, where in self.names.items()}


def checksum_of(records: Records) -> int:
    """Sum the packets' lengths and microseconds, which survive a change of format."""
    return int((records.wire + records.at_ns // 1000).sum()) % 2**32


def _difference(note: Note, records: Records) -> str:
    """Return how a file's packets differ from those of its note; empty if not."""
    if note.balance.kept != len(records):
        return (
            f"it describes {note.balance.kept:,} packets and the file has "
            f"{len(records):,}"
        )
    if note.checksum not in (None, checksum_of(records)):
        return "it describes packets with other times or lengths"
    return ""


def metadata_path(path: Path) -> Path:
    """Return the path of a capture's JSON metadata file."""
    return path.with_suffix(".json")


def write(path: Path, note: Note) -> None:
    """Write a capture's metadata to a JSON file next to the capture file."""
    data = msgspec.json.format(msgspec.json.encode(note), indent=2)
    save_file(metadata_path(path), data + b"\n")


def read(path: Path) -> Note | None:
    """Read a capture's JSON metadata file; return None if there is none.

    Raises `CaptureError` if the file is not valid metadata.
    """
    beside = metadata_path(path)
    if os.path.exists(beside) and not beside.is_file():  # a pipe could block forever
        reason = f"{beside} is not a regular file: rename it, or the capture"
        raise CaptureError(reason)
    try:
        return msgspec.json.decode(decode_text(beside.read_bytes()), type=Note)
    except FileNotFoundError:
        return None
    except (msgspec.MsgspecError, OSError, UnicodeError, RecursionError) as error:
        reason = (
            f"{beside} is no note of a capture ({error}): rename it, or the capture, "
            "so that they do not belong together"
        )
        raise CaptureError(reason) from error


def save_and_report(packets: Packets, note: Note, is_quiet: bool = False) -> None:
    """End a capture: keep its packets, save its metadata, and print its counts.

    If it `is_quiet`, it prints them only if something went wrong. Forged datagrams may
    then be missing, since `measure_cost` adds them.
    """
    balance = note.balance
    why = "" if balance._went_well else f" ({note.why})"
    summary = counts = f"{note.source}{why}: {balance}"
    misses_forged = (note.network == "host") != (note.source == "tap")
    if misses_forged and balance.unheard < -balance.lost:
        if is_quiet:
            captured = balance.received + balance.unheard
            balance = msgspec.structs.replace(balance, received=captured)
        elif note.network == "host":
            summary += '; here only source="tap" records what cluster.forge delivers'
    if packets._replaces is not None:
        summary += _replace_old_file(packets, packets._replaces, balance)
    packets._is_running = False
    packets._records = None
    try:
        note = msgspec.structs.replace(note, checksum=checksum_of(packets.records))
    except CaptureError as error:
        summary += f"; {error}"
    packets.note = note
    try:
        write(packets.path, note)
    except OSError as error:
        summary += f"; the note beside it could not be written: {error.strerror}"
    if not (is_quiet and balance._went_well and summary == counts):
        print(summary)  # noqa: T201 (stdout may be None)


def spare_old_file(packets: Packets) -> Path:
    """Return the file to record into: a draft, if the path holds an old capture."""
    path = packets.path
    if path.is_file() and path.stat().st_size:
        packets._replaces = path
        draft = f"{path.stem}.{os.urandom(4).hex()}{path.suffix}"
        folder = path.resolve().parent
        if not os.access(folder, os.W_OK):
            folder = Path(tempfile.gettempdir())
        packets.path = folder / draft
    return packets.path


def _move(draft: Path, old: Path) -> None:
    """Rename a draft, or copy it if the old file would lose its owner or its links."""
    identity = attrgetter("st_uid", "st_gid", "st_nlink")
    if draft.parent == old.parent and identity(draft.stat()) == identity(old.stat()):
        shutil.copymode(old, draft)
        draft.replace(old)
    else:
        save_file(old, draft.read_bytes())
        draft.unlink()


def _replace_old_file(packets: Packets, old: Path, balance: Balance) -> str:
    """Move a draft over the old file, unless writing it failed; then say so."""
    packets._replaces = None
    if "could not be written" not in balance.trouble:
        with suppress(OSError):  # as on Windows, while Wireshark has the old one open
            _move(packets.path, old.resolve())
            packets.path = old
            return ""
    return f"; {old} is unchanged, and this capture is in {packets.path}"


def require_free_path(path: Path, *, overwrite: bool) -> None:
    """Raise `CaptureError` if a capture at `path` would overwrite other data.

    That is the case if the capture file or its note exists and `overwrite` is false, or
    if the capture and its note would be the same file.
    """
    note = metadata_path(path)
    if path == note:
        reason = (
            f"cannot save the capture as {path}: its metadata file would overwrite "
            "it; use a name that ends in .pcapng"
        )
        raise CaptureError(reason)
    existing = [file for file in (path, note) if os.path.lexists(file)]
    if existing and not overwrite:
        reason = (
            f"{existing[0]} is there already, and a capture would replace it: give "
            "another name; or allow it by overwrite=True, on the command line by "
            "--overwrite"
        )
        raise CaptureError(reason)


@contextmanager
def reserved(packets: Packets, *, overwrite: bool) -> Iterator[None]:
    """Reserve a capture's path while it starts; delete a new file if that fails.

    From then on, `packets` follows the file until `save_and_report`. Parent folders are
    created. Raises `CaptureError` as `require_free_path` does, or if the file cannot be
    created.
    """
    path = packets.path
    require_free_path(path, overwrite=overwrite)
    for file in path, metadata_path(path):
        with os_errors_as(CaptureError, f"{file} cannot be written"):
            require_writable(file)
    with os_errors_as(CaptureError, f"{path} cannot be written"):
        path.parent.mkdir(parents=True, exist_ok=True)
        is_new = not os.path.lexists(path)
        if is_new:
            path.open("xb").close()
    try:
        yield
    except BaseException:
        if is_new or packets._replaces is not None:
            packets.path.unlink(missing_ok=True)
        raise
    packets._is_running = True


# --- sample captures, for machines where capturing is not allowed ---

SAMPLE_FOLDER = Path(__file__).parent / "sample_files"
"""The folder of the samples, each a capture file and its note."""


def names() -> list[str]:
    """Return the sorted names of the sample captures shipped with p2pkit."""
    return sorted(path.stem for path in SAMPLE_FOLDER.glob("*.pcapng"))


def sample_path(name: str) -> Path:
    """Return the path of a sample capture.

    Raises `CaptureError` if there is none of that name.
    """
    if name not in names():
        reason = f"there is no sample {name!r}; there are {', '.join(names())}"
        raise CaptureError(reason)
    return SAMPLE_FOLDER / f"{name}.pcapng"


# --- Wireshark -----------------------------------------------------------------------

WIRESHARK_PATHS = (
    "/Applications/Wireshark.app/Contents/MacOS/Wireshark",
    "C:\\Program Files\\Wireshark\\Wireshark.exe",
)
"""Wireshark's install paths on systems where it is not on the PATH."""

RESOLVE_HOSTS = ("-N", "n")
"""Show hosts by the names that the file gives them."""

_viewer_processes: list[subprocess.Popen[bytes]] = []
"""Wireshark processes that may still be running; they outlive this process."""


def open_in_wireshark(path: Path) -> str:
    """Open a capture in Wireshark; return a status message or instructions."""
    installed = filter(os.path.exists, WIRESHARK_PATHS)
    program = shutil.which("wireshark") or next(installed, None)
    if program is None:
        return (
            f"Wireshark is not installed here: get it from wireshark.org, or the "
            f"package wireshark, and open {path}"
        )
    if not has_screen():
        return (
            f"There is no screen here for Wireshark: copy {path} to where you have one"
        )
    _viewer_processes[:] = [
        process for process in _viewer_processes if process.poll() is None
    ]
    viewer = subprocess.Popen(
        [program, *RESOLVE_HOSTS, "-r", str(path)],
        stdin=subprocess.DEVNULL,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        start_new_session=True,
    )
    _viewer_processes.append(viewer)
    return f"Wireshark opens {path}"


def has_screen() -> bool:
    """Return whether this process can open windows."""
    if sys.platform in ("darwin", "win32"):
        return True
    return bool(os.environ.get("DISPLAY") or os.environ.get("WAYLAND_DISPLAY"))
