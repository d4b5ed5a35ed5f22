"""A node's fragment store: at most one fragment per value, and only complete ones."""

from p2pkit.systems.storage.protocol.changes import ChangeLog
from p2pkit.systems.storage.protocol.messages import Fragment, StorageConfig, Store
from p2pkit.systems.storage.protocol.reed_solomon import fragment_bytes

ENTRY_BYTES = 256
"""Overhead charged per fragment, so that empty fragments also use up capacity."""

MAX_PARTIAL_BYTES = 1 << 27
"""Maximum total size of partly received fragments; the oldest are evicted."""


class Disk:
    """Fragments by the key of their value."""

    def __init__(self, config: StorageConfig) -> None:
        self.config = config
        self.used_bytes = 0
        self.revision = 0  # counts changes, which must be saved before a reply
        self.fragments: dict[bytes, Fragment] = {}
        self.changed = ChangeLog()
        self._partial: dict[tuple[bytes, int], bytearray] = {}
        self._partial_bytes = 0

    def store(self, key: bytes, fragment: Fragment) -> None:
        self.drop(key)
        self.revision += 1
        self.fragments[key] = fragment
        self.changed.note(key)
        self.used_bytes += len(fragment.data) + ENTRY_BYTES

    def drop(self, key: bytes) -> None:
        if old := self.fragments.pop(key, None):
            self.changed.note(key)
            self.used_bytes -= len(old.data) + ENTRY_BYTES

    def scrub(self, key: bytes) -> None:
        """Drop a fragment if it is corrupt, so that repair regenerates it."""
        if key in self.fragments and not self.fragments[key].is_intact(key):
            self.drop(key)

    def write(self, store: Store) -> bool:
        """Write one slice of a fragment idempotently; return whether accepted."""
        key = store.key
        part = store.part
        config = self.config
        held = self.fragments.get(key)
        if held and (held.index == part.index or held.index != store.replaces):
            return held.checksum == part.checksum
        length = fragment_bytes(part.size, config.k)
        is_full = self.used_bytes + length + ENTRY_BYTES > config.capacity_bytes
        data = self._pop_partial((key, part.checksum))
        if is_full or part.index >= config.n or store.offset > len(data):
            return False
        data[store.offset : store.offset + len(part.data)] = part.data
        if len(data) < length:
            self._partial[key, part.checksum] = data
            self._partial_bytes += len(data) + ENTRY_BYTES
            while self._partial_bytes > MAX_PARTIAL_BYTES:
                self._pop_partial(next(iter(self._partial)))
            return True
        whole = part.with_data(bytes(data))
        if len(data) > length or not whole.is_intact(key):
            return False
        self.store(key, whole)
        return True

    def _pop_partial(self, name: tuple[bytes, int]) -> bytearray:
        if name not in self._partial:
            return bytearray()
        self._partial_bytes -= len(self._partial[name]) + ENTRY_BYTES
        return self._partial.pop(name)
