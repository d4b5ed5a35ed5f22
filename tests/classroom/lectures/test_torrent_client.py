import os
import shlex
import signal
import socket
import subprocess
import sys
import threading
import zipfile
from pathlib import Path

import psutil
import pytest

from p2pkit import Cluster
from p2pkit.classroom import TorrentClient
from p2pkit.classroom.lectures import torrent_client
from p2pkit.core import Id, LabError
from p2pkit.protocols import Kademlia
from tests.support.leaks import gone, until
from tests.support.libtorrent_client import require_libtorrent

pytestmark = pytest.mark.sockets

on_linux = pytest.mark.skipif(sys.platform != "linux", reason="uses Linux's signals")

BLOCKED_PARENT = """
import os, sys
from p2pkit.classroom import TorrentClient
client = TorrentClient((sys.argv[1], int(sys.argv[2])))
if sys.argv[3] == "True" and os.fork() == 0:
    sys.stdin.read()
    os._exit(0)
print(client._process.pid, flush=True)
client.get_peers(bytes(20))
"""


@pytest.fixture
def cluster():
    """A new one for each test: libtorrent waits 15 s for a client that has left."""
    require_libtorrent()
    with Cluster(Kademlia, 12, processes=1, seed=7, progress="none") as running:
        yield running.wait_ready()


@pytest.fixture
def client(cluster):
    with TorrentClient(cluster.addresses[0]) as joined:
        yield joined


@pytest.fixture
def empty_home(monkeypatch, tmp_path):
    monkeypatch.delenv("P2PKIT_LIBTORRENT_PYTHON", raising=False)
    monkeypatch.setattr(Path, "home", lambda: tmp_path)
    return tmp_path


def test_missing_libtorrent_names_the_setup_command_and_installs_nothing(empty_home):
    with pytest.raises(LabError, match=r"no points.*-m p2pkit setup-libtorrent$"):
        TorrentClient(("127.0.0.1", 6881))

    assert list(empty_home.iterdir()) == []


@pytest.mark.parametrize(
    ("python", "why"),
    [(sys.executable, "No module named 'libtorrent'"), ("no-such-python", "Err")],
    ids=["without libtorrent", "missing"],
)
def test_unusable_python_is_named_with_the_reason(monkeypatch, python, why):
    monkeypatch.setenv("P2PKIT_LIBTORRENT_PYTHON", python)

    with pytest.raises(LabError, match=f"{why}.*Set P2PKIT_LIBTORRENT_PYTHON"):
        TorrentClient(("127.0.0.1", 6881))


@pytest.fixture
def offline(monkeypatch, empty_home):
    """A home in which uv has no index and no cache, and may download no Python."""
    for name in [name for name in os.environ if name.startswith(("UV_", "PIP_"))]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("UV_OFFLINE", "1")
    monkeypatch.setenv("UV_PYTHON_DOWNLOADS", "never")
    monkeypatch.setenv("UV_CACHE_DIR", str(empty_home / "cache"))
    monkeypatch.setenv("UV_NO_CONFIG", "1")
    return empty_home


@pytest.fixture
def older_python(monkeypatch):
    """Put a Python of libtorrent's range on the PATH; list it before `offline`."""
    python = require_libtorrent()
    monkeypatch.setenv("PATH", str(Path(python).parent), prepend=os.pathsep)
    return python


def write_wheel(folder, code):
    info = "libtorrent-2.1.1.dist-info"
    metadata = "Metadata-Version: 2.1\nName: libtorrent\nVersion: 2.1.1\n"
    with zipfile.ZipFile(folder / "libtorrent-2.1.1-py3-none-any.whl", "w") as wheel:
        wheel.writestr("libtorrent/__init__.py", code)
        wheel.writestr(f"{info}/METADATA", metadata)
        wheel.writestr(f"{info}/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\n")
        wheel.writestr(f"{info}/RECORD", "")


def test_setup_discards_a_broken_environment_and_names_the_missing_python(
    monkeypatch, offline, capfd
):
    broken = offline / ".p2pkit/libtorrent/bin/python"
    broken.parent.mkdir(parents=True)
    broken.symlink_to(offline / "uninstalled")
    monkeypatch.setenv("UV_MANAGED_PYTHON", "1")  # hides the machine's own
    monkeypatch.setenv("UV_PYTHON_INSTALL_DIR", str(offline / "pythons"))

    with pytest.raises(LabError, match=r"install 3\.13 beside yours"):
        torrent_client.set_up_libtorrent()
    with pytest.raises(LabError, match="setup-libtorrent"):
        torrent_client.libtorrent_python()
    assert "No interpreter found" in capfd.readouterr().err
    assert broken.resolve().name != "uninstalled"


@on_linux
@pytest.mark.slow
def test_setup_names_a_command_that_uses_the_settings_of_pip(
    monkeypatch, older_python, offline
):
    pytest.importorskip("pip")
    write_wheel(offline, "")
    settings = offline / "pip.conf"
    settings.write_text(f"[global]\nno-index = true\nfind-links = {offline}\n")
    monkeypatch.setenv("PIP_CONFIG_FILE", str(settings))

    with pytest.raises(LabError, match="UV_DEFAULT_INDEX") as raised:
        torrent_client.set_up_libtorrent()
    subprocess.run(
        shlex.split(str(raised.value).partition("finish with: ")[2]), check=True
    )

    assert Path(torrent_client.libtorrent_python()).is_relative_to(offline)
    torrent_client.set_up_libtorrent()  # it keeps what works, and needs no index


@on_linux
def test_wheel_that_does_not_load_is_not_sent_back_to_setup(
    monkeypatch, older_python, offline
):
    write_wheel(offline, "raise ImportError('no libssl')")
    monkeypatch.setenv("UV_FIND_LINKS", str(offline))

    for attempt in torrent_client.set_up_libtorrent, torrent_client.libtorrent_python:
        with pytest.raises(LabError, match=r"no libssl.*set P2PKIT_LIB") as raised:
            attempt()
        assert "setup-libtorrent" not in str(raised.value)

    monkeypatch.setenv("P2PKIT_LIBTORRENT_PYTHON", older_python)
    torrent_client.set_up_libtorrent()
    assert torrent_client.libtorrent_python() == older_python


@pytest.mark.slow
def test_client_neither_bans_nor_ignores_a_small_cluster():
    require_libtorrent()
    values = [b"item %d" % number * 60 for number in range(100)]
    with (
        Cluster(Kademlia, 4, processes=1, seed=1, progress="none") as cluster,
        TorrentClient(cluster.wait_ready().addresses[0]) as client,
    ):
        for value in values:
            assert client.get(client.put(value)) == value

        with socket.socket(type=socket.SOCK_DGRAM) as asking:
            asking.settimeout(20)
            ping = b"d1:ad2:id20:" + b"x" * 20 + b"e1:q4:ping1:t2:aa1:y1:qe"
            asking.sendto(ping, client.address)
            assert b"1:y1:r" in asking.recv(1500)


def test_client_exchanges_values_with_a_cluster(cluster, client):
    ours, theirs = cluster[5].put(b"ours\n\xff"), client.put(bytearray(b"theirs"))

    assert client.get(ours) == b"ours\n\xff"
    assert client.get(Id(5)) is None
    assert cluster[9].get(theirs) == b"theirs"


def test_client_announces_to_a_cluster(cluster, client):
    if client.version.startswith("2.0.8."):
        pytest.skip("the binding of libtorrent 2.0.8 rejects every dht_announce")
    infohash = Id(0xBEEF << 144)

    client.announce(infohash, 51413)

    cluster.wait_until(lambda running: running[3].get_peers(infohash), 20)
    assert client.get_peers(infohash) == [("127.0.0.1", 51413)]


def test_client_listens_only_on_loopback(client):
    sockets = psutil.Process(client._process.pid).net_connections()

    assert {each.laddr.ip for each in sockets} == {"127.0.0.1"}


def test_client_survives_bad_arguments(cluster, client):
    with pytest.raises(LabError, match="pass bytes"):
        client.put(object())
    with pytest.raises(LabError, match="no node has stored it"):
        client.put(bytes(2000))
    with pytest.raises(LabError, match=r"cannot announce: .*Error"):
        client.announce(Id(1), 1 << 70)

    assert client.get(cluster[5].put(b"still there")) == b"still there"


def test_reply_to_an_abandoned_call_is_skipped(cluster, client, monkeypatch):
    first, second = cluster[5].put(b"first"), cluster[5].put(b"second")

    def interrupt_after_the_reply(_):
        client._lines.put(client._lines.get(timeout=20))
        raise KeyboardInterrupt

    with monkeypatch.context() as patch:
        patch.setattr(client, "_wait", interrupt_after_the_reply)
        with pytest.raises(KeyboardInterrupt):
            client.get(first)

    assert client.get(second) == b"second"


@on_linux
def test_client_works_after_a_timeout_and_ctrl_c(cluster, client, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(torrent_client, "TIMEOUT_S", 0.1)
        with pytest.raises(LabError, match=r"did not get_peers within 0\.1 s"):
            client.get_peers(Id(6))
    client._process.send_signal(signal.SIGINT)

    assert client.get(cluster[5].put(b"next")) == b"next"


def test_call_fails_when_the_process_ends(client):
    threading.Timer(0.1, client._process.kill).start()

    for _ in ("while waiting", "afterwards"):
        with pytest.raises(LabError, match="it has ended"):
            client.get_peers(Id(6))


@pytest.mark.slow
def test_join_without_an_answer_fails_and_leaves_no_process():
    require_libtorrent()
    before = set(psutil.Process().children())

    with socket.socket(type=socket.SOCK_DGRAM) as silent:
        silent.bind(("127.0.0.1", 0))
        with pytest.raises(LabError, match="no node answers"):
            TorrentClient(silent.getsockname())

    assert set(psutil.Process().children()) <= before


@on_linux
@pytest.mark.parametrize("forks", [False, True])
def test_process_ends_when_its_parent_is_killed(cluster, forks):
    arguments = map(str, (*cluster.addresses[0], forks))
    command = [sys.executable, "-W", "ignore", "-c", BLOCKED_PARENT, *arguments]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen(command, **pipes) as parent:
        child = psutil.Process(int(parent.stdout.readline()))

        parent.kill()

        until(lambda: gone([child]), 10.0)
