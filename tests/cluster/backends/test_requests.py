"""Replies are matched to their requests, and file descriptors to their replies."""

import json
import os
import socket
from collections.abc import Iterator
from concurrent.futures import Future
from contextlib import ExitStack

import pytest

from p2pkit.cluster.processes.launcher import SupervisorClient, SupervisorReply
from p2pkit.core import ControlLost


class FakeSupervisor:
    """A fake supervisor at the other end of the control socket."""

    def __init__(self, control: socket.socket) -> None:
        self.control = control

    def answer(self, files: list[int], **said: object) -> None:
        line = json.dumps({"answer": said | {"files": len(files)}}).encode() + b"\n"
        if files:
            socket.send_fds(self.control, [line], files)
        else:
            self.control.sendall(line)


@pytest.fixture
def ends() -> Iterator[tuple[SupervisorClient, FakeSupervisor]]:
    ours, theirs = socket.socketpair()
    orders = SupervisorClient(ours)
    with theirs:
        yield orders, FakeSupervisor(theirs)
    orders.close()


def is_same_file(one: int, other: int) -> bool:
    return os.path.sameopenfile(one, other)


def receive_all(
    orders: SupervisorClient, futures: list[Future[SupervisorReply]]
) -> list[SupervisorReply]:
    while not all(one.done() for one in futures):
        assert orders.receive() == []
    return [one.result() for one in futures]


def test_descriptors_are_attached_to_the_right_reply(
    ends: tuple[SupervisorClient, FakeSupervisor],
) -> None:
    orders, far = ends
    with ExitStack() as stack:
        pipes = [end for _ in range(4) for end in os.pipe()]
        for end in pipes:
            stack.callback(os.close, end)
        sizes = [0, 2, 0, 1, 2, 0, 0, 1, 2]
        futures = [orders.request({"do": "it"}, lambda answer: answer) for _ in sizes]

        left = list(pipes)
        sent = [[left.pop() for _ in range(size)] for size in sizes]
        for number, files in enumerate(sent):  # send all before reading any
            far.answer(files, number=number, filler="x" * 3_000)
        answers = receive_all(orders, futures)

        assert [one.said["number"] for one in answers] == list(range(len(sizes)))
        for answer, files in zip(answers, sent, strict=True):
            assert len(answer.files) == len(files)
            assert all(map(is_same_file, answer.files, files))
            assert not any(map(os.get_inheritable, answer.files))
            for one in answer.files:
                stack.callback(os.close, one)


def test_handles_partial_lines_and_interleaved_events(
    ends: tuple[SupervisorClient, FakeSupervisor],
) -> None:
    orders, far = ends
    future = orders.request({"do": "it"}, lambda answer: answer.said["word"])
    event = {"dead": [3, 0, "of old age"]}
    text = json.dumps(event) + "\n" + json.dumps({"answer": {"word": "yes"}}) + "\n"

    far.control.sendall(text[:10].encode())
    assert orders.receive() == []
    far.control.sendall(text[10:].encode())

    assert orders.receive() == [event]
    assert future.result(0) == "yes"


def test_error_parsing_a_reply_is_passed_to_the_caller(
    ends: tuple[SupervisorClient, FakeSupervisor],
) -> None:
    orders, far = ends
    future = orders.request({"do": "it"}, lambda answer: answer.said["missing"])

    far.answer([])
    orders.receive()

    assert isinstance(future.exception(0), KeyError)


def test_pending_and_later_requests_fail_after_the_supervisor_exits(
    ends: tuple[SupervisorClient, FakeSupervisor],
) -> None:
    orders, far = ends
    waiting = orders.request({"do": "it"}, SupervisorReply.require)

    far.control.close()

    assert orders.receive() is None
    for future in (waiting, orders.request({"do": "it"}, SupervisorReply.require)):
        with pytest.raises(ControlLost, match="supervisor process has ended"):
            future.result(0)
