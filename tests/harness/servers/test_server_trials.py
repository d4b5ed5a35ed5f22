"""Trials of external servers: the same verdicts, without replaying a run."""

import os

import pytest

from p2pkit.core import ClusterError, ControlLost, LabError
from p2pkit.harness import (
    Broken,
    Nemesis,
    Register,
    Step,
    Trial,
    last_write,
    linearizable,
)
from p2pkit.harness.reports import evidence
from p2pkit.harness.servers.machine import Logged
from tests.cluster.quiet import Quiet
from tests.harness.servers.little_adapter import Little
from tests.harness.servers.marks import SERVER_MARKS

pytestmark = SERVER_MARKS

CALLS = {"write": lambda rng: str(rng.getrandbits(30)), "read": None}


def writes_then_reads_elsewhere(cluster) -> None:
    cluster[0].write("new")
    cluster[1].read()


@pytest.mark.slow
def test_unreplicated_servers_fail_and_the_original_run_is_reported():
    claims = [writes_then_reads_elsewhere, linearizable(Register("0"))]
    trial = Trial(Little, {"read": None}, claims, nodes=2, lasts_s=0.1)

    with pytest.raises(Broken, match=r"n01.read\(\) -> '0'") as raised:
        trial.check()

    played = raised.value.played
    assert played is trial._failed_runs[0]
    with pytest.raises(LabError, match="cannot be shrunk"):
        trial.shrink(played)


@pytest.mark.thorough
def test_partition_is_inconclusive_if_servers_exchange_no_packets():
    plan = [Step(0.0, "cut", (0,))]
    trial = Trial(Little, {"read": None}, [], nodes=2, lasts_s=1.0, plan=plan)

    played = trial.play(0)

    assert played.outcome == "inconclusive"
    assert "sent no packet to each other" in repr(played)


@pytest.mark.thorough
@pytest.mark.parametrize(("fault", "outcome"), [("kill", "holds"), ("wipe", "fails")])
def test_a_write_survives_a_kill_but_not_a_wipe(fault, outcome):
    plan = [Step(0.0, "call", (0, "write", "7")), Step(2.0, fault, (0,), lasts_s=0.1)]
    claims = [last_write(Register("0"))]
    trial = Trial(Little, {"read": None}, claims, nodes=1, lasts_s=4.0, plan=plan)

    assert trial.play(0).outcome == outcome


@pytest.mark.thorough
def test_run_that_loses_a_host_process_does_not_pass():
    class Fatal(Little):
        def end(self):
            os._exit(1)

    plan = [Step(0.0, "call", (1, "end"))]
    trial = Trial(Fatal, {"read": None}, [], nodes=2, lasts_s=1.0, plan=plan)

    with pytest.raises(ControlLost, match="host process exited"):
        trial.play(0)


def test_logged_lines_are_in_the_timeline_but_do_not_cover_the_diagram(tmp_path):
    class Logging(Quiet):
        def log(self) -> None:
            self.ctx.emit(Logged("elected"))

    trial = Trial(Logging, {"read": None}, [], plan=[Step(0.0, "call", (0, "log"))])

    evidence.write(trial.play(0, watched=True), tmp_path / "report.html", "")

    diagram, timeline = (tmp_path / "report.html").read_text().split("<h2>Timeline")
    assert ("elected" in diagram, "elected" in timeline) == (False, True)


def test_nemesis_picks_only_faults_that_apply_to_servers():
    trial = Trial(Little, CALLS, [], chaos=Nemesis())

    aims = [aim for seed in range(200) for aim in trial.mix(seed).aims]

    kinds = {aim.do for aim in aims}
    assert {"kill", "pause", "cut", "loss", "reordering"} <= kinds
    assert not kinds & {"delay", "repeat", "clock"}
    assert {aim.after for aim in aims} == {None}


def test_compare_refuses_a_server_because_it_has_no_virtual_time():
    with pytest.raises(ClusterError, match="virtual"):
        Trial(Little, {"read": None}, [], lasts_s=0.1).compare(0)
