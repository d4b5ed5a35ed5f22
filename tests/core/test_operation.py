"""An operation completes once and then notifies its callbacks."""

import pytest

from p2pkit.core import Finished, Operation, PeerUnreachable, Step


def test_result_is_available_after_finish():
    operation = Operation("get")

    operation.finish(42)

    assert (operation.done, operation.result) == (True, 42)


def test_result_of_a_failed_operation_raises_its_error():
    operation = Operation("get")

    operation.fail(PeerUnreachable("nobody is there"))

    with pytest.raises(PeerUnreachable, match="nobody is there"):
        _ = operation.result


def test_finish_and_fail_are_ignored_after_completion():
    operation, calls = Operation("get"), []
    operation.then(calls.append)

    operation.finish(1)
    operation.finish(2)
    operation.fail(PeerUnreachable("late"))

    assert (operation.result, calls) == (1, [operation])


def test_callbacks_run_in_order_and_late_ones_immediately():
    operation, calls = Operation("get"), []
    operation.then(lambda _: calls.append("first"))
    operation.then(lambda _: calls.append("second"))

    operation.finish(None)
    operation.then(lambda _: calls.append("latecomer"))

    assert calls == ["first", "second", "latecomer"]


def test_result_before_completion_raises_assertion_error():
    with pytest.raises(AssertionError, match="get has not ended yet"):
        _ = Operation("get").result


def test_finished_event_includes_the_steps():
    operation = Operation("lookup", target=9, number=3, began_s=1.5)
    operation.steps = (Step(5, 1, 1.5, 1.6, "answered", (6, 7)),)

    operation.finish([])

    call = 3, "lookup", 9, True, 1.5
    assert operation.event() == Finished(*call, operation.steps, is_empty=True)


def test_finished_event_of_a_failure_is_not_ok():
    operation = Operation("ping")

    operation.fail(PeerUnreachable("gone"))

    assert not operation.event().ok
