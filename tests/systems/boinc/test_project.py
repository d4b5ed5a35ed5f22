"""A project server with scripted hosts: bad input is counted and loses no work."""

import pickle
import sqlite3
from contextlib import closing

import numpy as np
import pytest
from cryptography.hazmat.primitives.asymmetric import padding, rsa
from hypothesis import given
from hypothesis import strategies as st

from p2pkit.core import LocalProtocolError
from p2pkit.harness import OneNode
from p2pkit.protocols.http import Request, Response
from p2pkit.systems.boinc.protocol import Boinc, BoincConfig, Credited, Refused, values
from p2pkit.systems.boinc.protocol.signing import SigningKey
from p2pkit.systems.boinc.protocol.wire import (
    checksum,
    element,
    find_all,
    text,
    upload_body,
)
from p2pkit.systems.boinc.service import ProjectFile

PEER = "127.0.0.9", 50_000


class ProjectServer(OneNode):
    def __init__(self, units=1, disk=None, **settings):
        super().__init__(Boinc, BoincConfig.of(**settings), neighbors=0)
        if disk:
            self.node.found(disk.secret, disk.rows)
            self.node.project.db.write = disk.write
        self.project, self.db = self.node.project, self.node.project.db
        self.project.submit("b", b"compute = bytes", [b"0123456789"] * units)

    def http(self, target, body=b"", **headers):
        request = Request("POST", target, body, tuple(headers.items()))
        return self.hear(PEER, request)[0].message

    def page(self, target, body=b""):
        return self.http(target, body).body.decode()


class FakeHost:
    def __init__(self, site):
        self.site, self.number, self.seqno = site, 0, 0
        self.reply = self.call(cpu_req_instances=1)
        self.number = int(text(self.reply, "hostid"))
        self.task = text(text(self.reply, "result"), "name")
        self.info = ["", *find_all(self.reply, "file_info")][-1]

    def call(self, *children, **fields):
        self.seqno += 1
        key = self.site.project.accounts.guest_key
        usual = {"authenticator": key, "hostid": self.number, "rpc_seqno": self.seqno}
        request = element("scheduler_request", *children, **usual | fields)
        return self.site.page("/scheduler", request.encode())

    def upload(self, data, offset=0):
        reply = self.site.page("/upload", upload_body(self.info, data, offset))
        return int(text(reply, "status"))

    def report(self, **fields):
        result = {"name": self.task, "state": 5} | fields
        return self.call(element("result", **result), p_fpops=1e9)

    def finish(self, data=b"42", **fields):
        assert self.upload(data) == 0
        assert text(self.report(**fields), "result_ack")


def upload_without_certificate(one, other):
    other.info = other.info.replace(other.task, one.task)
    other.upload(b"13")


def upload_changed(old, new):
    return lambda one, _: one.site.page(
        "/upload", upload_body(one.info, b"data").replace(old, new)
    )


@pytest.mark.parametrize(
    ("reason", "do"),
    [
        (
            "result not assigned to the host",
            lambda one, other: other.report(name=one.task),
        ),
        ("result not assigned to the host", lambda one, _: one.report(name="nothing")),
        ("report before upload", lambda one, _: one.report()),
        ("request out of order", lambda one, _: (one.call(), one.call(rpc_seqno=1))),
        ("unknown key", lambda one, _: one.call(authenticator="guessed")),
        ("malformed request", lambda one, _: one.site.page("/scheduler", b"\xff<")),
        ("upload without a valid certificate", upload_without_certificate),
        ("upload too large", lambda one, _: one.upload(bytes(101))),
        ("upload too large", upload_changed(b"\ndata", b"\ndata and more")),
        ("upload damaged", upload_changed(b"\ndata", b"\ndate")),
        ("upload out of order", lambda one, _: one.upload(b"4242", offset=2)),
    ],
)
def test_bad_input_is_counted_and_reported_and_loses_no_work(reason, do):
    site = ProjectServer(units=2, quorum=1, max_output_bytes=100)
    one, other = FakeHost(site), FakeHost(site)

    do(one, other)
    one.finish()

    (refused,) = [x for x in site.ctx.events if isinstance(x, Refused)]
    assert site.project.counts == {reason: 1}
    assert len(refused.why.splitlines()) == 1
    assert site.db.units["b_0"].output == b"42"
    assert [host.credit for host in site.db.hosts.values()] == [0.1, 0] + [0] * (
        reason == "request out of order"  # which enrolls a new host
    )


def test_rejects_unsolicited_reply():
    site = ProjectServer()

    assert site.hear(PEER, Response(200)) == []
    assert site.story[-1].endswith("reply out of order")


def test_a_task_whose_reply_was_lost_is_sent_again():
    one = FakeHost(ProjectServer())
    holding = element("other_results", element("other_result", name=one.task))

    assert one.task not in one.call(holding, cpu_req_instances=1)
    assert one.task in one.call(element("other_results"))


def test_a_late_task_is_issued_again_and_its_result_still_counts():
    site = ProjectServer(quorum=1, deadline_s=10)
    late, too_early = FakeHost(site), FakeHost(site)
    site.wait(11)
    second = FakeHost(site)

    late.finish()

    assert (too_early.task, second.task) == ("", "b_0_1")
    assert site.db.units["b_0"].output == b"42"


@pytest.mark.parametrize(("is_strict", "task"), [(False, "b_0_1"), (True, "")])
def test_one_task_per_account_option_limits_replicas_of_a_work_unit(is_strict, task):
    site = ProjectServer(one_per_account=is_strict)

    assert [FakeHost(site).task for _ in range(2)] == ["b_0_0", task]


@pytest.mark.parametrize(
    ("rule", "paid"), [("claimed", [5, 500]), ("least", [5, 5]), ("fixed", [4, 4])]
)
def test_one_host_can_inflate_credit_only_if_claims_are_granted_as_is(rule, paid):
    site = ProjectServer(credit=rule, gflop=4)

    for claim in (5, 500):
        FakeHost(site).finish(final_cpu_time=claim)

    assert [host.credit for host in site.db.hosts.values()] == paid


def test_unit_fails_after_crashes_but_not_after_failed_downloads():
    site = ProjectServer(quorum=1)

    for status in (-186, -186, -186, 1, 1, 1):
        assert site.db.open_units["b"] == 1
        FakeHost(site).report(state=3, exit_status=status, stderr_txt="Bus error")

    assert site.db.units["b_0"].error.endswith("3 hosts: exit status 1: Bus error")


def test_interrupted_upload_resumes():
    site, data = ProjectServer(quorum=1), bytes(range(250)) * 400
    one = FakeHost(site)
    sent = Boinc.codec.encode(Request("POST", "/upload", upload_body(one.info, data)))
    (part,) = Boinc.framing.start().split(bytearray(sent[:-30_000]))
    site.hear(PEER, Boinc.codec.decode(part))

    asked = site.page("/upload", element("r", get_file_size=one.task).encode())
    one.upload(data, offset=70_000)
    one.report()

    assert text(asked, "file_size") == "70000"
    assert site.db.units["b_0"].output == data


def test_inputs_are_served_in_ranges_and_outputs_never():
    site = ProjectServer()
    FakeHost(site).finish()

    assert site.http("/download/b_0", Range="bytes=7-").body == b"789"
    assert site.http("/download/b_0", Range="bytes=10-").status == 416
    assert site.http("/download/b_0_0").status == 404


def test_account_lookup_requires_the_right_password():
    site, form = (
        ProjectServer(),
        "_account.php?email_addr={}%40b.invalid&passwd_hash={}",
    )

    made = site.page("/create" + form.format("Ann", 1))

    assert text(made, "authenticator")
    assert site.page("/lookup" + form.format("ann", 1)) == made
    assert text(site.page("/create" + form.format("ann", 2)), "error_num") == "-206"
    assert text(site.page("/lookup" + form.format("bob", 1)), "error_num") == "-136"


def test_restart_after_every_request_keeps_results_and_credits_once(tmp_path):
    guests, events = [], []
    steps = [lambda site: guests.append(FakeHost(site))] * 2 + [
        lambda _, i=i, do=do: do(guests[i])
        for do in [lambda one: one.upload(b"42"), FakeHost.report] * 2
        for i in (0, 1)
    ]

    for incarnation, step in enumerate(steps):
        with closing(ProjectFile(tmp_path / "db", bytes([incarnation]))) as disk:
            site = ProjectServer(disk=disk)
            for one in guests:
                one.site = site
            step(site)
            events += site.ctx.events

    assert site.db.units["b_0"].output == b"42"
    assert [host.credit for host in site.db.hosts.values()] == [0.1, 0.1]
    assert [x.task for x in events if isinstance(x, Credited)] == ["b_0_0", "b_0_1"]


@pytest.mark.slow
def test_refuses_locked_newer_or_invalid_database_file(tmp_path):
    path = tmp_path / "db"
    with (
        closing(ProjectFile(path, b"")),
        pytest.raises(LocalProtocolError, match="it open"),
    ):
        ProjectFile(path, b"")
    with closing(sqlite3.connect(path)) as sql:
        sql.execute("PRAGMA user_version = 2")
    with pytest.raises(LocalProtocolError, match="format 2"):
        ProjectFile(path, b"")
    path.write_text("my notes")
    with pytest.raises(LocalProtocolError, match="not a database"):
        ProjectFile(path, b"")

    assert path.read_text() == "my notes"


def test_openssl_recovers_the_program_checksum_from_our_rsa_signature():
    key = SigningKey(b"secret")
    modulus = int("".join(key.public.split()[1:5]), 16)
    public = rsa.RSAPublicNumbers(65537, modulus).public_key()

    signature = bytes.fromhex(key.sign(b"program").rstrip(".\n"))
    found = public.recover_data_from_signature(signature, padding.PKCS1v15(), None)

    assert (public.key_size, found.decode()) == (1024, checksum(b"program"))


LEAVES = st.none() | st.integers() | st.floats(allow_nan=False) | st.binary()


@given(
    st.recursive(
        LEAVES | st.sets(LEAVES) | st.sampled_from(["é\ud800", 1j, True, range(3)]),
        lambda x: st.lists(x) | st.tuples(x, x) | st.dictionaries(LEAVES, x),
        max_leaves=5,
    )
)
def test_plain_data_round_trips(value):
    back = values.loads(values.dumps(value))

    assert (back, type(back)) == (value, type(value))


@pytest.mark.parametrize("dtype", ["f4", "U2"])
def test_arrays_and_huge_integers_round_trip(dtype):
    array = np.arange(6).astype(dtype).reshape(2, 3).T

    back, *numbers = values.loads(values.dumps([array, np.int8(3), -(10**5000)]))

    np.testing.assert_array_equal(back, array, strict=True)
    assert numbers == [3, -(10**5000)]


@pytest.mark.parametrize(
    "data", [pickle.dumps(1), b"{}", b'{"array": ["|O8", [1], "00"]}', b"[" * 5000],
    ids=["pickle", "no tag", "objects", "deep"],
)  # fmt: skip
def test_loads_rejects_anything_but_plain_data(data):
    with pytest.raises(ValueError, match=r"\w"):
        values.loads(data)


def test_a_restored_client_reports_its_results_and_gets_work_as_a_new_host():
    site = ProjectServer(units=3, quorum=1)
    guest = FakeHost(site)
    guest.call(rpc_seqno=500)
    guest.upload(b"42")

    result = element("result", name=guest.task, state=5)
    reply = guest.call(result, cpu_req_instances=1)

    assert int(text(reply, "hostid")) == guest.number + 1
    assert text(text(reply, "result"), "name") not in ("", guest.task)
    assert site.db.tasks[guest.task].ended_s is not None
