"""A hung dumpcap is killed, its output is kept, and the report says so."""

import socket
from pathlib import Path
from types import SimpleNamespace

import psutil
import pytest

from p2pkit.core import CaptureError
from p2pkit.observe.capture import dumpcap
from p2pkit.observe.capture.census import Names
from p2pkit.observe.capture.dumpcap import DumpcapRecording
from tests.support.capturing import empty_capture, payloads_in
from tests.support.leaks import until

pytestmark = pytest.mark.sockets


HERE, THERE, UNUSED_ADDRESS = (("127.255.213.1", 7003), ("127.255.213.2", 7003),
                       ("127.255.213.253", 7003))  # fmt: skip
NAMES = Names({HERE: "n00", THERE: "n01"})


def record(path: Path) -> DumpcapRecording:
    try:
        return DumpcapRecording(
            empty_capture(path), "net 127.255.213.0/24", UNUSED_ADDRESS, 1 << 20
        )
    except CaptureError as error:
        pytest.skip(f"dumpcap may not capture here: {error}")


@pytest.mark.slow
def test_hung_dumpcap_is_killed_and_its_output_is_kept(tmp_path, monkeypatch):
    monkeypatch.setattr(dumpcap, "MARK_TIMEOUT_S", 0.2)
    monkeypatch.setattr(dumpcap, "EXIT_TIMEOUT_S", 0.2)
    path, raw = tmp_path / "a.pcapng", tmp_path / "a.dumpcap"
    recording = record(path)
    children = psutil.Process().children()
    (process,) = (one for one in children if one.name() == "dumpcap")

    recording.begin()
    with (
        socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as here,
        socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as there,
    ):
        here.bind(HERE)
        there.bind(THERE)
        here.sendto(b"once", THERE)
        until(lambda: b"once" in raw.read_bytes(), 10)
    process.suspend()
    recording.stop()
    report = recording.finish(NAMES)

    assert payloads_in(path) == [b"once"]
    assert report.trouble == "dumpcap ended, or wrote nothing more"
    assert not process.is_running()
    assert not raw.exists()


def test_startup_is_detected_when_dumpcap_prints_two_lines_at_once(
    tmp_path, monkeypatch
):
    fake = tmp_path / "dumpcap"
    fake.write_text("#!/bin/sh\nprintf 'Capturing\\nFile: a\\n' >&2; exec sleep 60\n")
    fake.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")

    recording = DumpcapRecording(
        empty_capture(tmp_path / "a.pcapng"), "udp", UNUSED_ADDRESS, 1 << 20
    )

    until(lambda: "sleep" in [one.name() for one in psutil.Process().children()], 10)
    recording.close()


@pytest.mark.parametrize("platform", ["darwin", "win32"])
def test_an_installed_dumpcap_is_refused_outside_linux(platform, tmp_path, monkeypatch):
    monkeypatch.setattr(dumpcap, "sys", SimpleNamespace(platform=platform))

    with pytest.raises(CaptureError, match="only on Linux"):
        DumpcapRecording(tmp_path / "a.pcapng", "udp", UNUSED_ADDRESS, 1 << 20)
