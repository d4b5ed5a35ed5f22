"""An error of a call reaches its caller unchanged, on sockets as in virtual time."""

import errno
import json
import threading
from dataclasses import dataclass

import pytest

from p2pkit import Cluster
from p2pkit.cluster.processes.wire import pack_error, unpack_value
from p2pkit.core import ClusterError, Message, MsgpackCodec, P2PError, Protocol


class Note(Message, frozen=True):
    pass


class Insufficient(P2PError):
    def __init__(self, have, want):
        super().__init__(f"have {have}, want {want}")
        self.have = have


class Missing(P2PError, KeyError):
    __slots__ = ("key",)

    def __init__(self, key):
        super().__init__(f"no key {key}")
        self.key = key


class NoFile(P2PError, FileNotFoundError):
    def __init__(self, name):
        super().__init__(errno.ENOENT, "no such file", name)


@dataclass(frozen=True)
class Stale(P2PError):
    term: int


def sent(error):
    kind, _, data = pack_error(1, error)
    return unpack_value(kind, data)[1]


@pytest.mark.parametrize(
    ("error", "attribute"),
    [
        (Insufficient(1, 2), "have"),
        (Missing("x"), "key"),
        (NoFile("a.txt"), "filename"),
        (Stale(term=3), "term"),
        (json.JSONDecodeError("bad", "{", 1), "pos"),
        (UnicodeDecodeError("utf-8", b"a", 0, 1, "bad"), "reason"),
        (ImportError("gone", name="module"), "name"),
    ],
)
def test_an_error_keeps_its_class_text_and_attributes(error, attribute):
    copy = sent(error)

    assert (type(copy), copy.args, str(copy)) == (type(error), error.args, str(error))
    assert getattr(copy, attribute) == getattr(error, attribute)


def test_an_error_that_cannot_be_pickled_is_sent_as_text():
    error = Insufficient(1, 2)
    error.lock = threading.Lock()

    assert repr(sent(error)) == repr(ClusterError("Insufficient: have 1, want 2"))


@pytest.mark.parametrize(
    "carrier", ["virtual", pytest.param("real", marks=pytest.mark.sockets)]
)
def test_a_caller_catches_its_own_class_of_error(carrier):
    class Refused(P2PError):
        def __init__(self, key):
            super().__init__(f"no key {key}")
            self.key = key

    class Store(Protocol):
        codec = MsgpackCodec(Note)

        def receive(self, sender, message):
            pass

        def get(self, key):
            raise Refused(key)

    with (
        Cluster(Store, 1, 1, carrier=carrier) as cluster,
        pytest.raises(Refused, match=r"^no key x$") as caught,
    ):
        cluster[0].get("x")

    assert caught.value.key == "x"
