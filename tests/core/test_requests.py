"""Requests: deadlines, resends, slow peers, late replies."""

import pytest

from p2pkit.core import Message, Requests

PEER, OTHER = ("127.0.0.2", 1), ("127.0.0.3", 1)


class Ask(Message, frozen=True):
    tid: bytes


class CallbackLog:
    """Records the callbacks of a request, in order."""

    def __init__(self):
        self.calls = []

    def callbacks(self):
        return (
            lambda reply: self.calls.append(reply),
            lambda: self.calls.append("failed"),
            lambda: self.calls.append("slow"),
        )


@pytest.fixture
def ctx(recorders):
    return recorders()


@pytest.fixture
def requests(ctx):
    return Requests(ctx, resend_s=0.5, timeout_s=2.0, limit=3)


def ask(requests, to=PEER):
    log = CallbackLog()
    requests.ask(to, Ask, *log.callbacks())
    return log


def test_reply_is_delivered_to_the_caller_once(ctx, requests):
    log = ask(requests)
    to, message = ctx.take(Ask)

    requests.settle(PEER, message.tid).on_reply("here")

    assert (to, log.calls, len(requests)) == (PEER, ["here"], 0)
    assert requests.settle(PEER, message.tid) is None


def test_reply_from_another_address_is_ignored(ctx, requests):
    log = ask(requests)
    _, message = ctx.take(Ask)

    assert requests.settle(OTHER, message.tid) is None
    requests.settle(PEER, message.tid).on_reply("here")

    assert log.calls == ["here"]


def test_reply_with_an_unknown_transaction_id_is_ignored(ctx, requests):
    ask(requests)
    ctx.take(Ask)

    assert requests.settle(PEER, b"none") is None
    assert len(requests) == 1


def test_a_request_is_sent_again_until_its_deadline(ctx, requests):
    ask(requests)

    ctx.advance(1.9)

    sent = ctx.take_all(Ask)
    assert len(sent) == 4  # at 0, 0.5, 1.0 and 1.5 s
    assert len({message.tid for _, message in sent}) == 1


def test_only_the_first_resend_reports_the_peer_as_slow(ctx, requests):
    log = ask(requests)

    ctx.advance(0.49)
    before = list(log.calls)
    ctx.advance(1.4)
    ctx.take_all(Ask)

    assert (before, log.calls) == ([], ["slow"])


def test_late_reply_is_accepted_before_the_deadline(ctx, requests):
    log = ask(requests)
    ctx.advance(1.9)
    _, message = ctx.take_all(Ask)[0]

    requests.settle(PEER, message.tid).on_reply("late")
    ctx.advance(10)

    assert log.calls == ["slow", "late"]


# Pitfall: without a per-request deadline, one unresponsive peer blocks the caller.
def test_unanswered_request_fails_at_the_deadline_and_stops_resending(ctx, requests):
    log = ask(requests)

    ctx.advance(1.99)
    before = list(log.calls)
    ctx.advance(0.02)
    sends = len(ctx.take_all(Ask))
    ctx.advance(60)

    assert (before, log.calls) == (["slow"], ["slow", "failed"])
    assert (sends, len(requests), ctx.sent) == (4, 0, [])


def test_reply_after_the_deadline_is_ignored(ctx, requests):
    ask(requests)
    ctx.advance(3)
    _, message = ctx.take_all(Ask)[0]

    assert requests.settle(PEER, message.tid) is None


def test_one_request_above_the_limit_fails_at_once_and_is_not_sent(ctx, requests):
    for _ in range(3):
        ask(requests)
    ctx.take_all(Ask)

    log = ask(requests)
    inside = list(log.calls)
    ctx.advance(0)

    assert (inside, log.calls) == ([], ["failed"])  # never from inside `ask`


def test_requests_of_different_age_each_keep_their_own_deadline(ctx, requests):
    first = ask(requests)
    ctx.advance(0.3)
    second = ask(requests)

    ctx.advance(1.75)  # now 2.05
    states = list(first.calls), list(second.calls)
    ctx.advance(0.3)
    ctx.take_all(Ask)

    assert states == (["slow", "failed"], ["slow"])
    assert second.calls == ["slow", "failed"]


def test_one_timer_serves_all_requests(ctx, requests):
    for _ in range(3):
        ask(requests)
    ctx.take_all(Ask)

    assert ctx.timers == 1


def test_transaction_ids_in_flight_are_all_different(ctx, requests):
    requests.limit = 300
    for _ in range(300):
        ask(requests)

    assert len({message.tid for _, message in ctx.take_all(Ask)}) == 300


def test_transaction_id_is_four_bytes_from_the_nodes_rng(recorders):
    def first_id(seed):
        ctx = recorders(seed=seed)
        ask(Requests(ctx, resend_s=1, timeout_s=2))
        return ctx.take(Ask)[1].tid

    assert first_id("a") == first_id("a") != first_id("b")
    assert len(first_id("a")) == 4


def test_stop_cancels_all_callbacks_and_timers(ctx, requests):
    log = ask(requests)
    ctx.take_all(Ask)

    requests.stop()
    ctx.advance(60)

    assert (log.calls, len(requests), ctx.timers) == ([], 0, 0)


def test_failure_callback_can_send_a_new_request(ctx, requests):
    log = CallbackLog()
    requests.ask(PEER, Ask, lambda _: None, lambda: ask_again())

    def ask_again():
        requests.ask(OTHER, Ask, *log.callbacks())

    ctx.advance(2.0)
    ctx.take_all(Ask)
    ctx.advance(2.0)

    assert {to for to, _ in ctx.take_all(Ask)} == {OTHER}
    assert log.calls == ["slow", "failed"]


def test_timeout_is_on_time_behind_a_later_retransmission(ctx):
    requests = Requests(ctx, resend_s=1.0, timeout_s=1.2)
    first = ask(requests)
    ctx.advance(0.9)
    ask(requests)  # due at 1.9 s, after the deadline of the first

    ctx.advance(0.31)

    assert first.calls == ["slow", "failed"]
    ctx.take_all(Ask)


def test_early_interval_applies_to_the_first_eight_retransmissions(ctx, requests):
    ask(requests, OTHER)
    requests.ask(PEER, Ask, *CallbackLog().callbacks(), early_s=0.1)

    ctx.advance(0.85)
    early = [to for to, _ in ctx.take_all(Ask)].count(PEER)
    ctx.advance(2)
    late = [to for to, _ in ctx.take_all(Ask)].count(PEER)

    assert (early, late) == (9, 2)  # the last at 1.3 and 1.8 s


@pytest.fixture
def windowed(ctx):
    """Requests of 1,000 bytes each, of which the smallest window holds three."""
    return Requests(ctx, resend_s=0.5, timeout_s=4.0, size_of=lambda _: 1000)


def run_over_uplink(ctx, requests, count, round_trip_s, request_s=0.0):
    """Answer requests that each take `request_s` to leave; return their round trips."""
    for _ in range(count):
        ask(requests)
    free_s = 0.0
    replies = []
    round_trips_s = []
    while requests:
        now = ctx.now()
        for _, message in ctx.take_all(Ask):
            free_s = max(free_s, now) + request_s
            replies.append((free_s + round_trip_s, now, message.tid))
        ctx.advance(0.01)
        while replies and replies[0][0] <= ctx.now():
            _, sent_s, tid = replies.pop(0)
            if requests.settle(PEER, tid):
                round_trips_s.append(ctx.now() - sent_s)
    ctx.take_all(Ask)
    return round_trips_s


@pytest.mark.parametrize("round_trip_s", [0.05, 0.4, 0.7])
def test_distance_alone_does_not_keep_the_window_small(ctx, windowed, round_trip_s):
    answered = run_over_uplink(ctx, windowed, 200, round_trip_s)

    assert len(answered) == 200
    assert ctx.now() < 3.5 * (round_trip_s + 0.01)


@pytest.mark.parametrize("round_trip_s", [0.05, 0.4, 0.7])
def test_window_fills_a_slow_uplink_but_keeps_its_queue_short(
    ctx, windowed, round_trip_s
):
    answered = run_over_uplink(ctx, windowed, 200, round_trip_s, request_s=1 / 7)

    assert len(answered) == 200
    assert ctx.now() < 1.25 * 200 / 7
    assert max(answered) < round_trip_s + 1.2


def test_first_queries_exceed_the_window_and_are_not_retransmitted_into_it(ctx):
    requests = Requests(ctx, resend_s=0.5, timeout_s=4.0, size_of=lambda _: 100)
    for _ in range(300):
        ask(requests)
    first = len(ctx.take_all(Ask))
    ctx.advance(0.5)
    again = len(ctx.take_all(Ask))
    requests.stop()

    assert first == 3.5 * 7000 / 100
    assert 30 <= again < 40  # those within the smallest window


def test_silent_peers_do_not_block_and_timeouts_start_at_the_send(ctx, windowed):
    logs = [ask(windowed) for _ in range(3)] + [ask(windowed, OTHER)]

    ctx.advance(0.51)
    receivers = {to for to, _ in ctx.take_all(Ask)}
    ctx.advance(3.7)
    failed = ["failed" in log.calls for log in logs]
    ctx.advance(0.3)
    ctx.take_all(Ask)

    assert (receivers, failed) == ({PEER, OTHER}, [True, True, True, False])
    assert logs[-1].calls == ["slow", "failed"]


@pytest.mark.parametrize(("replies", "sends"), [(1, 9), (2, 3)])
def test_second_reply_to_a_late_request_shows_congestion_not_loss(
    ctx, windowed, replies, sends
):
    ask(windowed)
    ctx.advance(0.9)
    for to, message in ctx.take_all(Ask)[:replies]:
        windowed.settle(to, message.tid)

    for _ in range(3):
        ask(windowed)
    ctx.advance(1.2)

    assert len(ctx.take_all(Ask)) == sends


def test_waiting_requests_count_toward_the_limit_and_end_with_stop(ctx, windowed):
    windowed.limit = 5
    logs = [ask(windowed) for _ in range(6)]
    ctx.advance(0)
    windowed.stop()
    ctx.advance(60)

    assert [log.calls for log in logs] == [[]] * 5 + [["failed"]]
    assert len(ctx.take_all(Ask)) == 3
