"""Packets: a capture as a notebook holds it, with the note that stands beside its file.

All that it tells is found out when it is asked for. Read next: ``reading.py``.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from importlib import import_module
from itertools import compress, count, islice
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple, Self, overload

import msgspec

from p2pkit.core import CaptureError, Codec, Counters
from p2pkit.observe.capture.balance import Balance

if TYPE_CHECKING:
    import pandas as pd

    from p2pkit.observe.capture.files import Records
    from p2pkit.observe.capture.layers.binding import Packet, PacketList
    from p2pkit.observe.capture.ledger import Ledger
    from p2pkit.observe.capture.messages import Conversation, Messages
    from p2pkit.observe.capture.reading import Reading
    from p2pkit.observe.frames import Film, Flight


RECENT_RINGS = 4
"""Blocks of a ring, a megabyte each, that `Packets.recent` looks at."""

NOTHING_YET = "no packet yet, as far as the file goes"


class Packets:
    """The packets of one capture, in order of arrival.

    Parameters
    ----------
    path : path
        The capture: pcapng, or of others also pcap, and packed by gzip.

    Attributes
    ----------
    path : Path
        The file, which Wireshark and scapy open too.
    note : Note or None
        What else is known; None for a file that others made.
    protocol : type, str or None
        What the nodes run, where there is no note to say so; may be set.
    """

    protocol: type[Any] | str | None = None

    def __init__(self, path: str | os.PathLike[str]) -> None:
        self.path = Path(path)
        self.note: Note | None = None

    @classmethod
    def open(cls, path: str | os.PathLike[str]) -> Self:
        """Return a capture from a file.

        Raises
        ------
        CaptureError
            If there is no such file, or it is no capture.
        """
        packets = cls(path)
        packets.note = read(packets.path)
        len(packets)
        return packets

    @classmethod
    def sample(cls, name: str) -> Self:
        """Return a capture that comes with the kit, such as ``kademlia``.

        Raises
        ------
        CaptureError
            If there is none of that name; the message lists the samples.
        """
        return cls.open(path_of(name))

    @property
    def source(self) -> str:
        """Who captured: ``ring``, ``dumpcap`` or ``tap``; ``file`` if others did."""
        return self.note.source if self.note else "file"

    @property
    def why(self) -> str:
        """The reason why that capture method was used."""
        return self.note.why if self.note else "the file was made elsewhere"

    @property
    def balance(self) -> Balance:
        """What the kernel saw and lost, and what nodes counted.

        Raises
        ------
        CaptureError
            If the capture has no counts, or is still running.
        """
        if self.note is None:
            reason = (
                f"{self.path.name} has no balance: it was made elsewhere, or the "
                "capture has not ended"
            )
            raise CaptureError(reason)
        return self.note.balance

    def data(self, index: int) -> bytes:
        """Return the bytes of a packet from its link header on.

        Raises
        ------
        IndexError
            If there is none.
        """
        return self.record(index).data

    def record(self, index: int) -> PacketRecord:
        """Return a packet's bytes with what the file says about them.

        Raises
        ------
        IndexError
            If there is none.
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

    def packets(self, mask: Any = None, limit: int | None = None) -> PacketList:
        """Return some packets dissected, as scapy's own functions take them.

        Parameters
        ----------
        mask : array or Series of bool, optional
            One truth for each packet, such as a condition on `table`; all if not
            given.
        limit : int, optional
            Return only the first so many. Dissecting takes about 0.2 ms a packet.

        Raises
        ------
        CaptureError
            If scapy is not installed, or the mask is of another length.
        """
        if mask is not None and len(mask) != len(self):
            reason = (
                f"the mask has {len(mask):,} truths for {len(self):,} packets: make it "
                "from this capture's own table"
            )
            raise CaptureError(reason)
        wanted = range(len(self)) if mask is None else compress(count(), mask)
        found: PacketList = scapy_room("binding").packet_list(
            self, islice(wanted, limit)
        )
        return found

    def __len__(self) -> int:
        return len(self.records)

    @overload
    def __getitem__(self, index: int) -> Packet: ...

    @overload
    def __getitem__(self, index: slice) -> PacketList: ...

    def __getitem__(self, index: int | slice) -> Packet | PacketList:
        found: Packet | PacketList
        if isinstance(index, slice):
            some = range(*index.indices(len(self)))
            found = scapy_room("binding").packet_list(self, some)
        else:
            found = scapy_room("binding").dissect(self, index)
        return found

    def __repr__(self) -> str:
        from p2pkit.observe.capture.links import names_of_unread
        from p2pkit.protocols.registry import named

        said = [f"{len(self):,} in {self.path.name}, from {self.source}"]
        if unread := names_of_unread(self.records.link):
            said.append(f"links that are not looked through: {', '.join(unread)}")
        spoken = self.protocol or (self.note and self.note.protocol)
        if spoken and isinstance(spoken, str) and named(spoken) is None:
            said.append(
                f"the protocol {spoken} is unknown here: set .protocol to its class to "
                "decode the messages"
            )
        if self.damage:
            said.append(self.damage)
        return f"<Packets: {'; '.join(said)}>"

    def table(self) -> pd.DataFrame:
        """Return a table with a row a packet, see `capture.reading.table`."""
        from p2pkit.observe.capture.reading import table

        return table(self.reading)

    def messages(self) -> pd.DataFrame:
        """Return a table with a row an application message, from both carriers."""
        from p2pkit.observe.capture.messages import messages_table

        return messages_table(self.said)

    def streams(self) -> pd.DataFrame:
        """Return a table with a row a TCP stream: what it carried, what came again."""
        from p2pkit.observe.capture.messages import streams_table

        return streams_table(self.said)

    def ledger(self) -> Ledger:
        """Return the bill: what nodes said, and what it became on the wire."""
        from p2pkit.observe.capture.ledger import ledger

        return ledger(self.said, self.note)

    def between(self, a: int | str, b: int | str, limit: int = 200) -> Conversation:
        """Return the packets between two nodes, decoded; printed, they are text.

        Parameters
        ----------
        a, b : int or str
            The nodes: their numbers, their names, or ``HOST:PORT``.
        limit : int
            How many packets at most, the last ones.

        Raises
        ------
        CaptureError
            If there is no node of that number.
        """
        from p2pkit.observe.capture.messages import Conversation

        return Conversation(self.said, self._name(a), self._name(b), limit)

    def recent(self, a: str, b: str, limit: int = 30) -> str:
        """Return the latest packets between two nodes as text, the last one first.

        Costs little while a capture goes on: of a long one only the end is looked at.

        Parameters
        ----------
        a, b : str
            The nodes, as ``HOST:PORT``.
        limit : int
            How many packets at most.
        """
        from p2pkit.observe.capture.messages import Conversation, Messages

        said = self.said if self.note else Messages(self._read(RECENT_RINGS))
        found = Conversation(said, a, b, limit)
        return "\n\n".join(reversed([str(one) for one in found])) or NOTHING_YET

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
    def flights(self) -> list[Flight]:
        """Every message as a flight, so that a space-time diagram can draw them."""
        from p2pkit.observe.capture.replay import flights

        return flights(self.said)

    @property
    def codec(self) -> Codec | None:
        """What decodes the messages; None where the protocol's class is not known."""
        wire = self.reading.wire
        return wire.codec if wire is not None else None

    def film(self, step_s: float | None = None) -> Film:
        """Return the capture as a playable recording of the traffic between nodes.

        Parameters
        ----------
        step_s : float, optional
            Seconds of the run that one frame stands for; a 400th of the whole if not
            given.
        """
        from p2pkit.observe.capture.replay import film

        return film(self.said, step_s)

    def wireshark(self) -> str:
        """Open the file in Wireshark; return what was done, or how you can do it."""
        return open_in_wireshark(self.path)

    @property
    def said(self) -> Messages:
        """The messages behind their table, with the bytes of each."""
        from p2pkit.observe.capture.messages import Messages

        reading = self.reading
        found: Messages | None = self.__dict__.get("_said")
        if found is None or found.reading is not reading:
            found = self.__dict__["_said"] = Messages(reading)
        return found

    @property
    def damage(self) -> str:
        """A description of the unreadable part of the file; empty if there is none."""
        return self.records.damage

    @property
    def records(self) -> Records:
        """Where each packet lies in the file; found again if the file has changed."""
        from p2pkit.observe.capture.files import read_records

        stamp = _stamp(self.path)
        kept = self.__dict__.get("_records")
        if kept is None or kept[0] != stamp:
            kept = self.__dict__["_records"] = (stamp, read_records(self.path))
        found: Records = kept[1]
        return found

    @property
    def reading(self) -> Reading:
        """The columns behind all tables; read again if the file has changed."""
        stamp = (_stamp(self.path), self.protocol)
        found = self.__dict__.get("_reading")
        if found is None or found[0] != stamp:
            found = self.__dict__["_reading"] = (stamp, self._read())
        reading: Reading = found[1]
        return reading

    def _read(self, most_rings: int = 0) -> Reading:
        from p2pkit.observe.capture.files import read_records
        from p2pkit.observe.capture.reading import Reading

        note = self.note
        if note is None:
            some = read_records(self.path, most_rings) if most_rings else self.records
            return Reading(some, self.protocol)
        protocol = self.protocol or note.protocol or None
        names = note.ends | {where: name for name, where in note.names.items()}
        began_ns = round(note.epoch_s * 1e9) if note.epoch_s else None
        return Reading(self.records, protocol, names, began_ns)


class PacketRecord(NamedTuple):
    """A packet as it lies in a file."""

    at_ns: int
    wire_bytes: int
    data: bytes
    link: int


def _stamp(path: Path) -> tuple[int, int]:
    """Return what changes when a file does; what is not there is said by the reader."""
    if not path.exists():
        return 0, 0
    status = path.stat()
    return status.st_mtime_ns, status.st_size


def scapy_room(name: str) -> Any:
    """Return a module of ``p2pkit.observe.capture.layers``.

    Scapy takes a quarter of a second to load and has a license of its own, so nobody
    loads it before it is needed, and what does not need it works without it.

    Raises `CaptureError` if scapy is not installed.
    """
    try:
        return import_module(f"p2pkit.observe.capture.layers.{name}")
    except ModuleNotFoundError as error:
        if error.name is None or error.name.partition(".")[0] != "scapy":
            raise
        reason = (
            "scapy, which builds packets and takes them apart, is not installed: "
            'pip install "p2pkit[capture]"'
        )
        raise CaptureError(reason) from error


# --- notes: what a file of packets alone does not tell -------------------------------


class Note(msgspec.Struct, frozen=True, kw_only=True):
    """What is known of a capture; kept as JSON in a file of the same name."""

    source: str  # who captured: ``ring``, ``dumpcap`` or ``tap``
    why: str  # why that one, as a sentence
    balance: Balance  # packets and datagrams, counted by everybody who saw them
    names: dict[str, str] = {}  # ``HOST:PORT`` of every node, by name
    # Names of nodes by ``HOST:PORT`` from which they opened streams, where several
    # share a host
    ends: dict[str, str] = {}
    # What the nodes ran, as module and class; empty if that is not known
    protocol: str = ""
    # ``datagram``, ``stream`` or ``both``; empty if that is not known
    carrier: str = ""
    network: str = "host"  # ``host`` or ``private``
    # Where packets were taken, and which; all if empty
    interface: str = ""
    filter: str = ""
    mtu: int = 0  # longest IP packet of the interface in bytes; 0 if that is not known
    # Whether the system hands TCP segments longer than that to the interface
    offload: bool | None = None
    # Which clock stamped the packets
    clock: str = "CLOCK_REALTIME, nanoseconds since 1970"
    # When the run began, in seconds since 1970 by that clock; 0 if there was none
    epoch_s: float = 0.0
    # When the capture began and ended, in seconds of the run
    began_s: float = 0.0
    ended_s: float = 0.0
    # The counters of each node at these moments, by name; nodes that could not be asked
    # are left out
    before: dict[str, Counters] = {}
    after: dict[str, Counters] = {}


def path_of_note(path: Path) -> Path:
    """Return where the note of a capture stands."""
    return path.with_suffix(".json")


def write(path: Path, note: Note) -> None:
    """Write the note of a capture beside it."""
    data = msgspec.json.format(msgspec.json.encode(note), indent=2)
    path_of_note(path).write_bytes(data + b"\n")


def read(path: Path) -> Note | None:
    """Return the note of a capture; None if there is none.

    Raises `CaptureError` if what stands there is none.
    """
    beside = path_of_note(path)
    try:
        return msgspec.json.decode(beside.read_bytes(), type=Note)
    except FileNotFoundError:
        return None
    except msgspec.MsgspecError as error:
        reason = (
            f"{beside} is no note of a capture ({error}): rename it, or the capture, "
            "so that they do not belong together"
        )
        raise CaptureError(reason) from error


def tell(packets: Packets, note: Note) -> None:
    """Keep the note of a capture, beside it too, and print its balance in a line."""
    packets.note = note
    said = f"{note.source} ({note.why}): {note.balance}"
    try:
        write(packets.path, note)
    except OSError as error:
        said += f"; the note beside it could not be written: {error.strerror}"
    sys.stdout.write(said + "\n")


def require_place(path: Path, *, overwrite: bool) -> None:
    """Refuse a place where something else would be lost.

    `path`: where a capture is to stand, and its note beside it. `overwrite`: whether
    what stands there may go. Raises `CaptureError` if there is something, or if capture
    and note would be one file.
    """
    note = path_of_note(path)
    if path == note:
        reason = (
            f"{path} is where the capture's note would stand, over the packets: give "
            "a name that ends in .pcapng"
        )
        raise CaptureError(reason)
    there = [] if overwrite else [one for one in (path, note) if os.path.lexists(one)]
    if there:
        reason = (
            f"{there[0]} is there already, and a capture would replace it: give "
            "another name; or allow it by overwrite=True, on the command line by "
            "--overwrite"
        )
        raise CaptureError(reason)


@contextmanager
def claimed(path: Path, *, overwrite: bool) -> Iterator[None]:
    """Hold a place while the block begins a capture there; give it back if it fails.

    `path`, `overwrite`: as for `require_place`; folders are made. Raises
    `CaptureError`: as `require_place`, or if the file cannot be made.
    """
    require_place(path, overwrite=overwrite)
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        is_new = not os.path.lexists(path)
        if is_new:
            path.open("xb").close()
    except OSError as error:
        reason = f"{path} cannot be written: {error.strerror}"
        raise CaptureError(reason) from error
    try:
        yield
    except BaseException:
        if is_new:
            path.unlink(missing_ok=True)
        raise


# --- samples: captures for where nothing may be captured -----------------------------

FOLDER = Path(__file__).parent / "sample_files"
"""Where they lie: a capture and its note each."""


def names() -> list[str]:
    """Return the names of all samples, in order."""
    return sorted(path.stem for path in FOLDER.glob("*.pcapng"))


def path_of(name: str) -> Path:
    """Return the file of a sample.

    Raises `CaptureError` if there is none of that name.
    """
    if name not in names():
        reason = f"there is no sample {name!r}; there are {', '.join(names())}"
        raise CaptureError(reason)
    return FOLDER / f"{name}.pcapng"


# --- Wireshark -----------------------------------------------------------------------

PLACES = (
    "/Applications/Wireshark.app/Contents/MacOS/Wireshark",
    "C:\\Program Files\\Wireshark\\Wireshark.exe",
)
"""Where it stands on systems that do not have it on their path."""

RESOLVE_HOSTS = ("-N", "n")
"""Show hosts by the names that the file gives them."""

_started: list[subprocess.Popen[bytes]] = []
"""Those that may still be open; they outlive us."""


def open_in_wireshark(path: Path) -> str:
    """Open a capture in Wireshark; return a sentence: what was done, or what to do."""
    program = shutil.which("wireshark") or next(filter(os.path.exists, PLACES), None)
    if program is None:
        return (
            f"Wireshark is not installed here: get it from wireshark.org, or the "
            f"package wireshark, and open {path}"
        )
    if not _has_screen():
        return (
            f"There is no screen here for Wireshark: copy {path} to where you have one"
        )
    _started[:] = [one for one in _started if one.poll() is None]
    one = subprocess.Popen(
        [program, *RESOLVE_HOSTS, "-r", str(path)],
        stdin=subprocess.DEVNULL,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        start_new_session=True,
    )
    _started.append(one)
    return f"Wireshark opens {path}"


def _has_screen() -> bool:
    if sys.platform in ("darwin", "win32"):
        return True
    return bool(os.environ.get("DISPLAY") or os.environ.get("WAYLAND_DISPLAY"))
