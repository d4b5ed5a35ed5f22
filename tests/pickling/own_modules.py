"""Writes modules of a user's, and runs their function `answer` in a host."""

import importlib
import sys

import pytest

from p2pkit import Cluster

PEER = """
from p2pkit.core import Message, MsgpackCodec, Protocol

class Hello(Message, frozen=True):
    pass

class Base(Protocol):
    codec = MsgpackCodec(Hello)

    def receive(self, sender, message):
        pass

class Peer(Base):
    def answer(self, *args):
        return answer(*args)
"""


@pytest.fixture
def load(tmp_path, monkeypatch):
    """Return a function that writes files, and imports the module `mine`."""
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.syspath_prepend(tmp_path / "site-packages")

    def load(source, files=None):
        for name, text in {"mine.py": PEER + source, **(files or {})}.items():
            (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
            (tmp_path / name).write_text(text)
        importlib.invalidate_caches()
        return importlib.import_module("mine")

    yield load
    for name in list(sys.modules):
        if name.partition(".")[0] in ("mine", "mine_pb2", "tools", "late", "tinylib"):
            del sys.modules[name]


def answer_of(mine, *args):
    with Cluster(mine.Peer, 1) as cluster:
        return cluster[0].answer(*args)
