"""A solution may be written with ``async def`` methods."""

import json
from pathlib import Path

import pytest

from p2pkit.classroom.grading.notebooks import Submission
from p2pkit.classroom.grading.running.grader import Grader, Policy
from p2pkit.classroom.lab_files import released
from p2pkit.classroom.labs import find
from p2pkit.classroom.labs.lab0_wire.wire import SPEC, Config, Node
from p2pkit.core import (
    LabError,
    MsgpackCodec,
    Protocol,
    Reply,
    Request,
    Settings,
)
from p2pkit.harness import LocalSubject, OneNode, ProtocolSpec
from tests.classroom.labs.solutions import COURSE
from tests.support.sandbox import needs_sandbox

PINGER = """
from p2pkit.core import Operation

class Pinger(Node):
    def __init__(self, ctx, config):
        super().__init__(ctx, config)
        self.pongs = {}

    async def ping(self, place, number):
        pong = self.pongs[number] = Operation("pong")
        for tries in range(1, self.config.tries + 1):
            self.clock = tick(self.clock)
            self.ctx.send(self.view[place], Ping(number, self.clock))
            await self.first([pong, self.sleep(self.config.timeout_s)])
            if pong.done:
                self.ctx.emit(Answered(number, tries))
                return
        self.ctx.emit(GaveUp(number))

    def receive(self, sender, message):
        self.clock = tick(self.clock, message.clock)
        if isinstance(message, Ping):
            self.clock = tick(self.clock)
            self.ctx.send(sender, Pong(message.number, self.clock))
        elif message.number in self.pongs:
            self.pongs[message.number].finish(None)
"""


def graded(pinger):
    """Return the results of the checks of `Pinger` that start no cluster."""
    checks = [one.id for one in find("lab0_wire") if one.kind != "sockets"]
    grader = Grader(COURSE, "lab0_wire", Policy("a secret"), checks)
    notebook = released(grader.source)
    for theirs, ours in zip(notebook.cells, grader.source.cells, strict=True):
        if theirs.metadata.get("nbgrader", {}).get("solution"):
            theirs.source = pinger if "class Pinger" in ours.source else ours.source
    submission = Submission(Path("ada.ipynb"), "ada", "lab0_wire")
    result = grader.grade(submission, json.dumps(notebook).encode())
    return [one for one in result.checks if "Pinger" in grader.lab[one.id].names]


@pytest.mark.slow
@pytest.mark.timeout(240)
@needs_sandbox
def test_an_async_solution_earns_full_points():
    checks = graded(PINGER)

    assert checks
    assert [one.earned for one in checks] == [one.points for one in checks]


@pytest.mark.slow
@pytest.mark.timeout(240)
@needs_sandbox
def test_the_grader_names_a_forgotten_await():
    checks = graded(PINGER.replace("await self.first", "self.first"))

    assert any("ping never awaits its call" in str(one.failures) for one in checks)


@pytest.mark.slow
@pytest.mark.timeout(240)
@needs_sandbox
def test_a_graded_solution_may_cancel():
    wait = "await self.first([pong, self.sleep(self.config.timeout_s)])"
    limited = """try:
                await self.wait_for(pong, self.config.timeout_s)
            except TimeoutError:
                pass"""

    checks = graded(PINGER.replace(wait, limited))

    assert [one.earned for one in checks] == [one.points for one in checks]


def one_node(kind, spec=SPEC):
    protocol = LocalSubject({"Mine": kind}).protocol("Mine", spec)
    return OneNode(protocol, Config())


def test_a_result_counts_before_the_first_await_and_is_refused_after_it():
    class Mine(Node):
        async def ping(self, delay_s):
            if delay_s:
                await self.sleep(delay_s)
            return 42

        def receive(self, sender, message):
            pass

    node = one_node(Mine)

    assert node.ask("ping", 0) == 42
    assert node.ask("ping", 1) is None
    with pytest.raises(LabError, match="ping returned a value after an await"):
        node.wait(2)


class Question(Request, frozen=True):
    pass


class Response(Reply, frozen=True):
    number: int


def test_a_lab_whose_base_class_is_a_protocol_can_ask():
    class Mine(Protocol):
        codec = MsgpackCodec(Question, Response)
        number = None

        async def fetch(self):
            self.number = (await self.ask(self.contacts[0], Question())).number

        def fetched(self):
            return self.number

        def receive(self, sender, message):
            return Response(7)

    verbs, messages = ("fetch", "fetched"), Mine.codec.types
    node = one_node(Mine, ProtocolSpec(Mine.codec, Settings, verbs, (), messages))

    node.ask("fetch")
    [request] = node.take()
    [reply] = node.hear(1, request.message)
    node.hear(0, reply.message)

    assert node.ask("fetched") == 7
