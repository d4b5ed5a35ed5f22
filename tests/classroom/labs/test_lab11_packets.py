"""Lab 11: a second design, its wire format, and scapy in the sandbox."""

import re
from contextlib import redirect_stdout
from io import StringIO
from pathlib import Path
from typing import Any

import pytest

from p2pkit import Cluster
from p2pkit.classroom.grading.running.grader import Grader, Policy
from p2pkit.classroom.lab_files import export, released
from p2pkit.classroom.lab_files.release import run_in_process
from p2pkit.classroom.lab_files.verify import (
    apply_wrong_answer,
    points_of,
    read_wrong,
    valid_cases,
)
from p2pkit.classroom.labs.lab11_packets import LAB
from p2pkit.classroom.labs.lab11_packets.codec import CODEC, MAX_COUNT
from p2pkit.classroom.labs.lab11_packets.traffic import (
    RESTARTED,
    at_server,
    attack,
    capture,
    runnable,
)
from p2pkit.classroom.labs.lab11_packets.wire import Peers, Query, Retry
from p2pkit.classroom.sandbox.child import Cell
from p2pkit.classroom.sandbox.sandbox import Sandbox, SandboxSubject
from p2pkit.core import LabError, RemoteProtocolError
from p2pkit.harness import LocalSubject
from tests.classroom.labs.solutions import COURSE, failed_checks
from tests.support.sandbox import LIMITS, needs_sandbox, sandbox_of

SCAPY_CELL = """
from scapy.config import conf
from scapy.layers.inet import IP, UDP

def size():
    return len(IP(src="127.0.0.1", dst="127.0.0.1") / UDP())

def known_networks():
    found = conf.ifaces, conf.route.routes, conf.route6.routes, conf.nameservers
    return sum(map(len, found))

def open_socket():
    from scapy.supersocket import socket
    socket.socket().close()
"""

DEFENSE_CELL = """
from p2pkit.classroom.labs.lab11_packets import Node, Retry

class Guarded(Node):
    def __init__(self, ctx, config):
        super().__init__(ctx, config)
        self.cookies, self.served = {{}}, []

    def cookie(self, sender, age=0):
        key = sender, self.ctx.now() // {lifetime_s} - age
        return self.cookies.setdefault(key, self.ctx.rng.randbytes(8))

    def on_query(self, sender, query):
        second = sender, self.ctx.now() // 1
        retry = Retry(query.txid, self.cookie(sender))
        if query.cookie not in (self.cookie(sender), self.cookie(sender, 1)):
            self.ctx.send(sender, retry)
        elif {serves}:
            self.served.append(second)
            self.answer(sender, query)
            if {renews}:
                self.ctx.send(sender, retry)
"""


@needs_sandbox
@pytest.mark.thorough
@pytest.mark.timeout(300)  # all hidden cases at full size
def test_solution_of_another_design_earns_every_point_from_the_grader() -> None:
    path: Path = COURSE.source_path(LAB.slug).with_name("second_solution.toml")
    grader = Grader(COURSE, LAB.slug, Policy("a secret"))
    grader.source = apply_wrong_answer(grader.source, read_wrong(path))

    assert failed_checks(grader) == {}


@needs_sandbox
@pytest.mark.slow
def test_sandboxed_scapy_builds_packets_but_has_no_network() -> None:
    with Sandbox([f"p2pkit.classroom.labs.{LAB.slug}"], LIMITS) as sandbox:
        sandbox.load([Cell(1, "cell 1", SCAPY_CELL)])
        subject = SandboxSubject(sandbox)

        assert subject.call("size") == 28
        assert subject.call("known_networks") == 0
        assert not sandbox.notices  # although scapy reads the clock
        with pytest.raises(LabError, match="not permitted"):
            subject.call("open_socket")


@needs_sandbox
@pytest.mark.slow
def test_other_labs_get_no_scapy() -> None:
    with sandbox_of(SCAPY_CELL) as sandbox, pytest.raises(LabError, match="not there"):
        SandboxSubject(sandbox).call("size")


@pytest.mark.parametrize(
    "message",
    [Query(1, 2, agent=b"a"), Peers(3, (("192.0.2.1", 4),)), Retry(5, b"12345678")],
)
def test_codec_accepts_only_whole_messages(message: object) -> None:
    data = CODEC.encode(message)

    assert CODEC.decode(data) == message
    for damaged in (data + b"\0", *(data[:size] for size in range(len(data)))):
        with pytest.raises(RemoteProtocolError):
            CODEC.decode(damaged)


def visible_verdict(check_id: str, wrong: str) -> Any:
    path = COURSE.source_path(LAB.slug).parent / "wrong" / f"{wrong}.toml"
    notebook = apply_wrong_answer(COURSE.source(LAB.slug), read_wrong(path))
    names: dict[str, Any] = {"__name__": "__lab__"}
    run_in_process([x for x in export(notebook) if x.grade_id != "answers"], names)
    return LAB[check_id].examine(LocalSubject(names), LAB.case(check_id, "generic"))


def test_layer_check_names_the_field_that_differs() -> None:
    first = visible_verdict("1.1", "network_byte_order").findings[0]

    assert "the field `txid`" in first.claim
    parsed = int(first.measured.rpartition("`txid` is ")[2])
    assert int(first.expected).to_bytes(2) == parsed.to_bytes(2, "little")


@pytest.mark.slow
@pytest.mark.parametrize(
    "wrong",
    ["cookie_never_expires", "cookie_without_a_secret", "cookie_contains_the_address"],
)
def test_weak_cookie_fails_the_visible_case(wrong: str) -> None:
    assert visible_verdict("5.1", wrong).share == 0


def test_codec_refuses_a_cookie_of_the_wrong_size() -> None:
    with pytest.raises(ValueError, match="8 bytes, not 9"):
        CODEC.encode(Retry(1, bytes(9)))


@pytest.mark.slow
@pytest.mark.parametrize(
    "design",
    [
        {"lifetime_s": 10},
        {"lifetime_s": 300},
        {"serves": "query.count <= 20 and self.served.count(second) < 8"},
        {"renews": "query.cookie != retry.cookie"},
    ],
    ids=["short cookies", "long cookies", "caps after the cookie", "early renewal"],
)
def test_other_defenses_that_meet_the_goal_earn_every_point(
    design: dict[str, Any],
) -> None:
    namespace: dict[str, Any] = {"__name__": "__lab__"}
    choices = {"lifetime_s": 60, "serves": True, "renews": False} | design
    exec(DEFENSE_CELL.format(**choices), namespace)
    subject = LocalSubject(namespace, LAB.all_closed)
    hidden = valid_cases(COURSE.source(LAB.slug), LAB)

    for check in LAB["5.1"], LAB["5.2"]:
        assert points_of(LAB, check, subject, "", hidden[check.id]) == check.points


@pytest.mark.parametrize("seed", range(3))
def test_restarted_client_wraps_its_txid_and_is_no_victim(seed: int) -> None:
    run, _ = capture(attack(6, seed, victims=3, forged=10))

    own = [x for x in at_server(run) if x[0].peer == run.names[RESTARTED]]
    txids = [one.message.txid for one, _ in own if isinstance(one.message, Query)]
    assert txids[:2] == [65_535, 0]
    assert txids[-1] != len(txids) - 2
    assert not any(is_forged for _, is_forged in own)


DETECTOR_CELL = """
def jumps(txids):
    return sum((b - a) % 65_536 > 20 for a, b in zip(txids, txids[1:]))

def find_victims(frames):
    sent = dict()
    for frame in frames:
        if frame[54] == 0xA1:
            host = ".".join(map(str, frame[26:30]))
            sent.setdefault(host, []).append(int.from_bytes(frame[44:46], "little"))
    return [host for host, txids in sent.items() if {rule}]
"""


@pytest.mark.parametrize(
    ("rule", "share"),
    [
        ("jumps(txids) > 1", 1),
        ("jumps(txids) > 1 or len(set(txids)) < len(txids)", 1),
        ("5 < min(txids) < max(txids) - 1000", 0),
        ("jumps(txids) and min(txids) > 5", 0),
        ("jumps(txids[len(txids) // 2 :])", 0),
    ],
)
@pytest.mark.slow
def test_detector_must_allow_a_late_restart_without_a_wraparound(
    rule: str, share: int
) -> None:
    names: dict[str, Any] = {"__name__": "__lab__"}
    exec(DETECTOR_CELL.format(rule=rule), names)

    verdict = LAB["4.1"].examine(LocalSubject(names), LAB.case("4.1", "generic"))

    assert (verdict.share, verdict.stopped) == (share, "")


@pytest.mark.slow
@pytest.mark.sockets
def test_reflect_works_if_the_layer_is_bound_to_udp(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    source = COURSE.source(LAB.slug)
    names: dict[str, Any] = {"__name__": "__lab__"}
    assert run_in_process(export(source), names) == []
    names.update(Cluster=Cluster, runnable=runnable)
    names.update(redirect_stdout=redirect_stdout, StringIO=StringIO)
    # What `bind_layers(UDP, Pex)` does, but undone after the test.
    monkeypatch.setattr(names["UDP"], "payload_guess", [({}, names["Pex"])])

    exec(next(x.source for x in source.cells if "def reflect(" in x.source), names)

    assert "amplification factor is 13.95" in capsys.readouterr().out


def test_notebook_does_not_reveal_the_limit_on_count() -> None:
    text = "".join(cell.source for cell in released(COURSE.source(LAB.slug)).cells)

    assert not re.search(rf"\b({MAX_COUNT}\b|13\.9)", text)


@pytest.mark.parametrize(
    ("data", "reason"),
    [
        (bytes(15), "missing or truncated PEX header"),
        (CODEC.encode(Query(1, MAX_COUNT + 1)), "too many peers requested"),
        (CODEC.encode(Query(1, 2)) + b"a", "body does not match"),
    ],
)
def test_codec_says_why_it_drops_a_query(data: bytes, reason: str) -> None:
    with pytest.raises(RemoteProtocolError, match=reason):
        CODEC.decode(data)


@pytest.mark.parametrize(
    ("exempt", "share"),
    [
        ("6 * query.count <= len(query.agent) + 1", 1),
        ("6 * query.count <= len(query.agent) + 2", 0),
        ("query.count > 20", 0),
        ("2 <= query.count <= 6", 0),
        ("query.agent.startswith(b'otter')", 0),
    ],
)
def test_only_a_query_as_large_as_its_response_needs_no_cookie(
    exempt: str, share: int
) -> None:
    names: dict[str, Any] = {"__name__": "__lab__"}
    cell = DEFENSE_CELL.format(lifetime_s=60, serves=True, renews=False)
    exec(cell.replace("if query.cookie", f"if not ({exempt}) and query.cookie"), names)

    verdict = LAB["5.1"].examine(LocalSubject(names), LAB.case("5.1", "generic"))

    assert (verdict.share, verdict.stopped) == (share, "")


@pytest.mark.slow
@pytest.mark.parametrize(("most_steps", "expected"), [(1, 0), (2, 18)])
def test_cookie_must_expire_at_an_idle_node(most_steps: int, expected: int) -> None:
    source = COURSE.source(LAB.slug)
    names: dict[str, Any] = {"__name__": "__lab__"}
    assert run_in_process(export(source), names) == []
    # A query advances the epoch; after a single step, the old cookie is still accepted.
    lazy = f"""real = int(self.ctx.now() // 60)
        then, minute = getattr(self, "epoch", (0, 0))
        minute += min(real - then, {most_steps})
        self.epoch = real, minute"""
    cell = next(x.source for x in source.cells if "class Guarded" in x.source)
    exec(cell.replace("minute = int(self.ctx.now() // 60)", lazy), names)
    hidden = valid_cases(source, LAB)["5.1"]

    assert points_of(LAB, LAB["5.1"], LocalSubject(names), "", hidden) == expected


HASHED_COOKIE_CELL = """
from hashlib import sha256
from p2pkit.classroom.labs.lab11_packets import Node, Retry

class Guarded(Node):
    def __init__(self, ctx, config):
        super().__init__(ctx, config)
        self.secret, self.uses, self.txids = ctx.rng.randbytes(8), dict(), dict()

    def on_query(self, sender, query):
        now, uses = self.ctx.now(), self.uses.get(sender, 0)
        first_txid = self.txids.setdefault(sender, query.txid)
        cookie = sha256(repr(({inputs}, now // 60)).encode()).digest()[:8]
        if query.cookie == cookie:
            self.uses[sender] = uses + 1
            self.answer(sender, query)
        else:
            self.ctx.send(sender, Retry(query.txid, cookie))
"""


@pytest.mark.slow
@pytest.mark.parametrize("changing", ["now // 3", "uses // 20", "first_txid"])
@pytest.mark.parametrize(
    ("bound_to", "expected"),
    [("self.secret, sender", 18), ("self.secret", 0), ("sender", 0)],
)
def test_changing_cookie_still_needs_a_secret_and_the_address(
    changing: str, bound_to: str, expected: int
) -> None:
    names: dict[str, Any] = {"__name__": "__lab__"}
    exec(HASHED_COOKIE_CELL.format(inputs=f"{bound_to}, {changing}"), names)
    hidden = valid_cases(COURSE.source(LAB.slug), LAB)["5.1"]

    assert points_of(LAB, LAB["5.1"], LocalSubject(names), "", hidden) == expected


WAITING_CELL = """
class Guarded(Guarded):
    def on_query(self, sender, query):
        super().on_query(sender, query)
        waiting = vars(self).setdefault("waiting", dict()).setdefault(sender, dict())
        is_valid = query.cookie == self.cookie(sender)
        waiting.pop(query.txid, None)
        while waiting and {releases}:
            self.answer(sender, waiting.popitem()[1])
        if not is_valid:
            waiting[query.txid] = query
"""


@pytest.mark.parametrize(
    ("releases", "share"), [("False", 1), ("is_valid", 0), ("len(waiting) > 100", 0)]
)
def test_spoofed_queries_get_no_peers_later_or_in_a_flood(
    releases: str, share: int
) -> None:
    names: dict[str, Any] = {"__name__": "__lab__"}
    exec(DEFENSE_CELL.format(lifetime_s=60, serves=True, renews=False), names)
    exec(WAITING_CELL.format(releases=releases), names)

    verdict = LAB["5.1"].examine(LocalSubject(names), LAB.case("5.1", "generic"))

    assert verdict.share == share
    assert ("spoofed queries got peers" in verdict.stopped) == (not share)
