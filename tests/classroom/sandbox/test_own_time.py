"""Time limits count what student code computes or sleeps, not what it is kept from."""

import threading

import psutil
import pytest

from p2pkit.classroom.sandbox import isolation, own_time
from p2pkit.classroom.sandbox.isolation import Allowance, Limits
from p2pkit.classroom.sandbox.sandbox import SandboxSubject
from p2pkit.harness import StudentError
from tests.support.leaks import until
from tests.support.sandbox import needs_sandbox, sandbox_of

pytestmark = [needs_sandbox, pytest.mark.slow]

CODE = """
import _thread

def sleep(seconds):
    lock = _thread.allocate_lock()
    lock.acquire()
    lock.acquire(timeout=seconds)

def compute(count):
    return sum(range(count))

def size(data):
    return len(data)
"""
HASTY = Limits(reply_s=0.3)


@pytest.mark.parametrize("size", [1, 900_000], ids=["small", "fills the socket"])
def test_a_process_that_gets_no_processor_time_is_waited_for(size):
    with sandbox_of(CODE, limits=HASTY) as sandbox:
        subject = SandboxSubject(sandbox)
        subject.call("size", b"")
        account = sandbox.open_account(Allowance(time_s=0.3))
        tree = psutil.Process(sandbox._process.pid).children()
        node = max(tree, key=lambda one: (one.create_time(), one.pid))
        node.suspend()
        until(lambda: node.status() == psutil.STATUS_STOPPED, 10.0)
        timer = threading.Timer(1.0, node.resume)
        timer.start()

        assert subject.call("size", bytes(size)) == size
        timer.join()

    assert (account.closed, sandbox.notices) == ("", {})


@pytest.mark.parametrize(("name", "argument"), [("sleep", -1), ("compute", 10**12)])
def test_an_endless_call_is_stopped(name, argument):
    with (
        sandbox_of(CODE, limits=HASTY) as sandbox,
        pytest.raises(StudentError, match=r"gave no answer in 0\.3 s"),
    ):
        SandboxSubject(sandbox).call(name, argument)


def test_sleep_is_stopped_where_every_process_seems_to_run(monkeypatch):
    monkeypatch.setattr(own_time, "STATUS_SHOWS_SLEEP", False)
    monkeypatch.setattr(psutil.Process, "status", lambda _: psutil.STATUS_RUNNING)

    with (
        sandbox_of(CODE, limits=HASTY) as sandbox,
        pytest.raises(StudentError, match=r"gave no answer in 0\.3 s"),
    ):
        SandboxSubject(sandbox).call("sleep", 30)


@pytest.mark.parametrize(("name", "argument"), [("sleep", 0.3), ("compute", 10**6)])
def test_many_slow_calls_exhaust_a_checks_time(name, argument, monkeypatch):
    monkeypatch.setattr(isolation, "MEASURE_EVERY_S", 0.1)

    def call_often(subject):
        for _ in range(150):
            subject.call(name, argument)

    with sandbox_of(CODE, limits=Limits()) as sandbox:
        sandbox.open_account(Allowance(time_s=0.3))
        with pytest.raises(StudentError, match=r"took more than 0\.3 s"):
            call_often(SandboxSubject(sandbox))
