"""Other threads get the outcome of a reply only after its callbacks."""

import sys
from concurrent.futures import ThreadPoolExecutor

import pytest

from p2pkit.cluster.backends._replies import Reply
from p2pkit.core import ControlLost


def test_a_reply_is_done_during_its_callbacks_but_other_threads_wait() -> None:
    reply = Reply()
    seen = []

    def look(_: object) -> None:
        seen.append(reply.result())
        seen.append(pool.submit(reply.done).result())
        seen.append(type(pool.submit(reply.result, 0).exception()))

    with ThreadPoolExecutor(1) as pool:
        reply.add_done_callback(look)
        reply.set_result(7)

        assert seen == [7, True, TimeoutError]
        assert pool.submit(reply.result).result() == 7


def test_a_callback_from_another_thread_waits_for_the_earlier_ones() -> None:
    reply = Reply()
    order = []

    def first(_: object) -> None:
        pool.submit(reply.add_done_callback, lambda _: order.append("second")).result()
        order.append("first")

    with ThreadPoolExecutor(1) as pool:
        reply.add_done_callback(first)
        reply.set_result(None)
    reply.add_done_callback(lambda _: order.append("third"))

    assert order == ["first", "second", "third"]


def test_every_waiting_thread_gets_the_error_although_a_callback_exits(caplog) -> None:
    reply = Reply()
    error = ControlLost("gone")
    reply.add_done_callback(sys.exit)
    with pytest.raises(TimeoutError):
        reply.result(0)

    with ThreadPoolExecutor(8) as pool:
        waits = [pool.submit(reply.exception) for _ in range(8)]
        reply.set_exception(error)

    assert [wait.result() for wait in waits] == [error] * 8
    assert "the cluster goes on" in caplog.text
