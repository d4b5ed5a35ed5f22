"""An ``async`` method that calls itself without end fails with that error alone."""

import gc
import warnings

import pytest

from p2pkit.core import Message, MsgpackCodec, Protocol
from p2pkit.harness import OneNode


class Start(Message, frozen=True):
    depth: int


class Endless(Protocol):
    codec = MsgpackCodec(Start)

    def receive(self, sender, message):
        self._descend(message.depth)

    def _descend(self, depth):
        if depth:
            self._descend(depth - 1)
        else:
            self._again()

    async def _again(self):
        self._descend(0)


@pytest.mark.parametrize("depth", range(8))  # the limit falls on each step of a start
def test_no_coroutine_is_left_unstarted(depth):
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        with pytest.raises(Exception, match=r"RecursionError|recursion"):
            OneNode(Endless).hear(0, Start(depth))
        gc.collect()

    assert [str(warning.message) for warning in caught] == []
