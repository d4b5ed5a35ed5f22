"""Projects in processes: our volunteers, Debian's BOINC client, kill -9, and Dask."""

import os
import shutil
import sys
from contextlib import closing

import pytest

from p2pkit import Cluster
from p2pkit.systems.boinc import volunteers
from p2pkit.systems.boinc.protocol import Boinc
from p2pkit.systems.boinc.protocol.database import Host, Unit
from p2pkit.systems.boinc.protocol.wire import PART_METHOD, number
from p2pkit.systems.boinc.service import ProjectFile, program_of
from tests.support.private_network import needs_private_network
from tests.systems.boinc.clients import TIMEOUT_S, Client, Server

pytestmark = [pytest.mark.sockets, pytest.mark.timeout(400)]
needs_boinc = pytest.mark.skipif(not shutil.which("boinc"), reason="no boinc-client")


@pytest.mark.essential
def test_map_keeps_order_and_survives_a_job_that_kills_python():
    def job(x):
        os.write(1, b"what a job prints is no part of its result")
        return os._exit(9) if x < 0 else bytes(x * 30_000)

    killed, *results = volunteers.map(
        job, range(-1, 10), processes=2, lying=0.25, seed=7, return_errors=True
    )

    assert "ended Python with code 9" in str(killed)
    assert results == [bytes(x * 30_000) for x in range(10)]


@pytest.mark.slow
def test_dask_grid_gives_the_same_results_and_error_messages():
    distributed = pytest.importorskip("distributed")
    job, inputs, keep = (lambda x: 1 / x), [4, 0, 4, 2], {"return_errors": True}
    local = {
        "processes": False,
        "host": "127.0.0.1",
        "dashboard_address": "127.0.0.1:0",
    }

    with distributed.Client(protocol="tcp://", **local) as client:
        theirs = volunteers.grid(job, inputs, client, **keep)

    assert repr(theirs) == repr(volunteers.map(job, inputs, carrier="virtual", **keep))


def gated_jobs(folder, count):
    """Return a job file in which the second half waits for a ``go`` file."""
    (folder / "jobs.py").write_text(
        f"import os, threading\ninputs = range({count})\ndef job(x):\n"
        f"    while x >= {count // 2} and not os.path.exists({str(folder / 'go')!r}):\n"
        "        threading.Event().wait(0.05)\n    return x * x\n"
    )
    return folder / "jobs.py"


def kill_in_the_middle(cluster, first, jobs):
    """Kill a server after its first credit, with work left; return its successor."""
    first.wait("credited")
    first.program.kill()
    first.program.wait(TIMEOUT_S)
    second = Server(cluster, jobs, first.listen)
    jobs.with_name("go").touch()
    assert second.key == first.key
    assert 0 < second.wait("project")["left"] < first.wait("project")["left"]
    return second


def assert_all_is_done_and_paid_once(server, jobs, count):
    assert server.results() == [x * x for x in range(count)]
    server.program.terminate()
    assert server.program.wait(TIMEOUT_S) == 0
    with closing(
        ProjectFile(jobs.with_suffix(".boinc") / "project.sqlite", b"")
    ) as disk:
        paid = sum(row.credit for row in disk.rows if isinstance(row, Host))
        copies = [len(row.tasks) for row in disk.rows if isinstance(row, Unit)]
    assert copies == [2] * count
    assert paid == pytest.approx(count * 2 * 0.1)


@pytest.mark.slow
@needs_private_network
def test_server_command_resumes_after_kill_9(tmp_path):
    jobs = gated_jobs(tmp_path, 20)
    with Cluster(Boinc, 1, network="private") as cluster:
        first = Server(cluster, jobs)
        command = [sys.executable, "-m", "p2pkit", "node", "boinc", "--set", "gflops=9"]
        for _ in range(2):
            cluster.spawn(
                [*command, "--listen", "127.0.0.1:0", "--bootstrap", first.listen]
            ).wait_line("joined", TIMEOUT_S)

        second = kill_in_the_middle(cluster, first, jobs)

        assert_all_is_done_and_paid_once(second, jobs, 20)


class Tampered(Boinc):
    def tamper(self, name):
        batch = self.project.db.batches[name]
        batch.program = batch.program.replace(b"# A shell", b"# a shell")


@pytest.mark.slow
@needs_boinc
@needs_private_network
def test_real_client_runs_only_correctly_signed_programs(tmp_path):
    program = program_of(lambda name: (tmp_path / name).write_text("started"))
    with Cluster(Tampered, 1, network="private", quorum=1) as cluster:
        project, client = cluster[0], Client(cluster, tmp_path, 0)
        good, bad = (project.submit(program, [x]) for x in (b'"good"', b'"bad"'))
        project.tamper(bad)

        client.boinccmd("--project_attach", *project.invitation().values())
        client.program.wait_line(f"Signature verification failed for {bad}", TIMEOUT_S)
        cluster.wait_until(lambda _: project.units(good)[0].tasks[0].output, TIMEOUT_S)

        assert project.units(good)[0].tasks[0].output == b"7"
        assert not (tmp_path / "bad").exists()
        assert not [line for line in client.log() if f"Starting task {bad}" in line]


@pytest.mark.thorough
@needs_boinc
@needs_private_network
def test_three_real_clients_finish_six_jobs_without_complaint(tmp_path):
    with volunteers.Project(0, network="private") as project:
        clients = [Client(project.cluster, tmp_path, i) for i in range(3)]
        made = clients[0].boinccmd(
            "--create_account", project.url, "a@b.invalid", "p", "A"
        )
        keys = made.split()[-1], project.key, project.key
        for client, key in zip(clients, keys, strict=True):
            client.boinccmd("--project_attach", project.url, key)

        results = project.map(lambda x: "ab" * 10**x, range(6), timeout_s=TIMEOUT_S)

        assert results == ["ab" * 10**x for x in range(6)]
        assert [one.complaints() for one in clients] == [[], [], []]
        assert project.report().counts == {}


@pytest.mark.thorough
@needs_boinc
@needs_private_network
def test_real_clients_resume_after_kill_9_of_the_server(tmp_path):
    jobs = gated_jobs(tmp_path, 6)
    with Cluster(Boinc, 1, network="private") as cluster:
        first = Server(cluster, jobs)
        clients = [Client(cluster, tmp_path, i) for i in range(3)]
        for client in clients:
            client.boinccmd("--project_attach", first.url, first.key)

        second = kill_in_the_middle(cluster, first, jobs)
        for client in clients:  # or they back off for minutes
            client.boinccmd("--network_available")
            client.boinccmd("--project", first.url, "update")

        assert_all_is_done_and_paid_once(second, jobs, 6)


class UploadDropper(Boinc):
    """A server that drops each upload from byte 0 after receiving part of it."""

    def receive(self, sender, message):
        super().receive(sender, message)
        if message.method == PART_METHOD and not number(
            message.body.decode(), "offset"
        ):
            self.ctx.close(sender)


@pytest.mark.thorough
@needs_boinc
@needs_private_network
def test_real_client_resumes_an_interrupted_upload(tmp_path):
    with Cluster(UploadDropper, 1, network="private", quorum=1) as cluster:
        project, client = cluster[0], Client(cluster, tmp_path, 0)
        batch = project.submit(program_of(lambda n: list(range(n))), [b"120000"])
        url, key = project.invitation().values()
        client.boinccmd("--project_attach", url, key)
        client.program.wait_line("Backing off", TIMEOUT_S)

        client.boinccmd("--file_transfer", url, f"{batch}_0_0", "retry")
        cluster.wait_until(lambda _: not project.left(batch), TIMEOUT_S)

        assert project.units(batch)[0].output == str(list(range(120_000))).encode()
