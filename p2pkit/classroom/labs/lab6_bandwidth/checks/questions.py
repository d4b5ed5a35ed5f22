"""Questions 6.1 to 6.4: about the student's own capture, which is rebuilt here."""

from collections import Counter
from typing import Any

from p2pkit.classroom.labs.check import Case, as_number, check
from p2pkit.classroom.labs.lab6_bandwidth.checks.bencoding import (
    datagram_kind,
    dht_payloads,
)
from p2pkit.classroom.labs.lab6_bandwidth.checks.headers import TCP_BYTES, layer_totals
from p2pkit.classroom.labs.lab6_bandwidth.frames import capture, dht_frames
from p2pkit.core import brief
from p2pkit.harness import Subject, Verdict, ask

FILE_BYTES = 1_000_000


@check(
    "6.1", "Which share of your capture is not payload?", points=3, kind="question",
    names=("answer_1",),
)  # fmt: skip
def overhead(subject: Subject, case: Case) -> Verdict:
    totals = layer_totals(capture(case["dht_nodes"], case["seed"]))
    truth = 1 - totals["payload"] / totals.total()
    answer: Any = subject.value("answer_1")
    share = as_number(answer)
    near = share is not None and abs(share - truth) <= 0.002
    hint = "`ledger(capture)` has the numbers"
    if answer is not None and (share is None or share > 1):
        hint = "write a quarter as the number 0.25"
    finding = ask(
        "answer_1: which share of all bytes is not payload",
        near,
        "a share between 0 and 1, right to two thousandths",
        _format_answer(answer),
        hint,
    )
    return Verdict((finding,), case["seed"])


@check(
    "6.2", "Which kind of datagram takes most bytes?", points=2, kind="question",
    names=("answer_2",),
)  # fmt: skip
def heaviest_kind(subject: Subject, case: Case) -> Verdict:
    spent: Counter[str] = Counter()
    for payload in dht_payloads(case["dht_nodes"], case["seed"]):
        spent[datagram_kind(payload)] += len(payload)
    return _check_exact(
        subject,
        case,
        "answer_2",
        spent.most_common(1)[0][0],
        "which kind of datagram takes most payload bytes",
        "add up the payload lengths by kind, over the UDP frames",
    )


@check(
    "6.3", "Which address sends the most bytes?", points=2, kind="question",
    names=("answer_3",),
)  # fmt: skip
def top_talker(subject: Subject, case: Case) -> Verdict:
    spent: Counter[str] = Counter()
    for frame, parts in dht_frames(case["dht_nodes"], case["seed"]):
        spent[parts["source"]] += len(frame)
    return _check_exact(
        subject,
        case,
        "answer_3",
        spent.most_common(1)[0][0],
        "which address sends most bytes in datagrams, headers included",
        "add up the frame lengths by source, over the UDP frames",
    )


@check(
    "6.4", "How many segments does a million bytes take?", points=3, kind="question",
    names=("answer_4",),
)  # fmt: skip
def segment_count(subject: Subject, case: Case) -> Verdict:
    mss = case["mtu"] - 20 - TCP_BYTES
    truth = -(-FILE_BYTES // mss)
    return _check_exact(
        subject,
        case,
        "answer_4",
        truth,
        "how many segments carry a million bytes at your MTU",
        "the IP and TCP headers count toward the MTU; the last segment may be short",
    )


def _check_exact(
    subject: Subject, case: Case, name: str, truth: object, what: str, hint: str
) -> Verdict:
    answer = subject.value(name)
    right = (answer if isinstance(answer, str) else as_number(answer)) == truth
    is_text = isinstance(truth, str)
    if answer is not None and isinstance(answer, str) != is_text:
        hint = "give text, as in the question" if is_text else "give a number"
    finding = ask(
        f"{name}: {what}",
        right,
        "that of your own capture",
        _format_answer(answer),
        hint,
    )
    return Verdict((finding,), case["seed"])


def _format_answer(answer: Any) -> str:
    return "no answer yet" if answer is None else brief(answer)
