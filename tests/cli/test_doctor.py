"""The doctor's table and its JSON give the same advice."""

import json
import shlex
import sys

import pytest

from p2pkit.classroom.cli.commands import probe_grading, probe_libtorrent
from p2pkit.cli import doctor
from tests.support.sandbox import needs_sandbox


def test_table_keeps_the_bracketed_name_of_a_pip_extra(monkeypatch, capsys):
    found = ("missing", "not installed", 'pip install -e ".[fast]"')
    monkeypatch.setattr(doctor, "CHECKS", {"uvloop": lambda: found})
    monkeypatch.setattr(doctor, "loaded", lambda _: {})

    doctor.run_doctor(as_json=False)
    table = capsys.readouterr().out
    doctor.run_doctor(as_json=True)
    (one,) = json.loads(capsys.readouterr().out)

    assert '".[fast]"' in table
    assert one["advice"] == found[2]


def test_install_command_is_printed_whole_on_a_narrow_terminal(monkeypatch, capsys):
    checks = {"plots": lambda: doctor.package("no_such_package", "view", "plots")}
    monkeypatch.setattr(doctor, "CHECKS", checks)
    monkeypatch.setattr(doctor, "loaded", lambda _: {})
    monkeypatch.setenv("COLUMNS", "40")

    doctor.run_doctor(as_json=False)

    assert f"  {doctor.install_line('view')}" in capsys.readouterr().out.splitlines()


@pytest.mark.skipif(sys.platform != "linux", reason="Linux alone has namespaces")
def test_denied_namespace_is_reported_with_its_step_and_advice(monkeypatch):
    monkeypatch.setenv("P2PKIT_WITHOUT", "namespaces")

    state, found, advice = doctor.private_network()

    assert state == "limited"
    assert found == "refused at the step 'new namespaces': Operation not permitted"
    assert advice.endswith('Or use network="host", the default')


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="Linux alone has packet sockets")
def test_packet_sockets_are_probed_on_host_and_private_networks(monkeypatch):
    monkeypatch.setenv("P2PKIT_WITHOUT", "packet-sockets")

    outside, inside = doctor.packet_socket(), doctor.private_network()

    assert outside[:2] == ("limited", "Operation not permitted")
    assert inside[0] == "limited"


def test_advice_says_that_pip_may_skip_a_package(monkeypatch):
    monkeypatch.setattr(doctor, "find_spec", lambda _: None)

    assert "not built for every platform" in doctor.CHECKS["uvloop"]()[2]


def test_setup_command_of_libtorrent_is_printed_whole(monkeypatch, capsys, tmp_path):
    monkeypatch.delenv("P2PKIT_LIBTORRENT_PYTHON", raising=False)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setattr(doctor, "CHECKS", {})
    monkeypatch.setattr(doctor, "loaded", lambda _: {"libtorrent": probe_libtorrent})
    monkeypatch.setenv("COLUMNS", "40")

    doctor.run_doctor(as_json=False)

    command = shlex.split(capsys.readouterr().out.splitlines()[-1])
    assert command == [sys.executable, "-m", "p2pkit", "setup-libtorrent"]


@needs_sandbox
@pytest.mark.slow
def test_grading_names_its_extra_on_a_plain_install(monkeypatch):
    monkeypatch.setattr(doctor, "find_spec", lambda _: None)

    state, _, advice = probe_grading()

    assert state == "missing"
    assert "[student]" in advice


def test_a_check_that_cannot_run_is_a_finding(monkeypatch, capsys):
    def check():
        raise FileNotFoundError(2, "No usable temporary directory")

    monkeypatch.setattr(doctor, "CHECKS", {"grading": check, "Python": doctor.python})
    monkeypatch.setattr(doctor, "loaded", lambda _: {})

    doctor.run_doctor(as_json=True)

    broken, python = json.loads(capsys.readouterr().out)
    assert (broken["state"], python["state"]) == ("missing", "ok")
    assert "TMPDIR" in broken["advice"]
