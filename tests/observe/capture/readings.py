"""Parsed captures for tests."""

from p2pkit.observe.capture.files import read_records
from p2pkit.observe.capture.reading import Reading


def read(path, protocol=None, names=None, began_ns=None) -> Reading:
    return Reading(read_records(path), protocol, names, began_ns)
