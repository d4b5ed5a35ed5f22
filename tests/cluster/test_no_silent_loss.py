"""What cannot take effect is an error, and others' files and packets stay apart."""

import gc
import socket
from hashlib import sha1

import pytest
import zmq

from p2pkit import Cluster, still
from p2pkit.cluster.processes import launcher
from p2pkit.core import CaptureError, ClusterError, Message, MsgpackCodec, Protocol
from p2pkit.observe.capture import tap_merge
from p2pkit.observe.capture.packets import Packets


class Hello(Message, frozen=True):
    pass


class Greeter(Protocol):
    codec = MsgpackCodec(Hello)
    topology = None
    heard = 0

    def receive(self, sender, message):
        self.heard += 1

    def contact(self):
        return self.ctx.me

    def greet(self, peer):
        self.ctx.send(peer, Hello())

    def count(self):
        return self.heard


def virtual(protocol=Greeter, **options):
    return Cluster(protocol, 2, carrier="virtual", **options)


def test_an_attribute_cannot_be_set_on_a_handle():
    with virtual() as cluster, pytest.raises(AttributeError, match="cannot set heard"):
        cluster[0].heard = 7


@pytest.mark.parametrize("name", ["trace_limit", "link", "cluster_timeout_s"])
def test_an_option_cannot_be_set_on_a_cluster(name):
    with virtual() as cluster, pytest.raises(AttributeError, match=f"{name}="):
        setattr(cluster, name, 7)


def test_a_method_that_a_handle_would_replace_is_refused():
    class Player(Greeter):
        def pause(self):
            pass

    with pytest.raises(ClusterError, match="pause of Player is hidden"):
        virtual(Player)


def test_each_seed_gives_other_hashes_of_addresses_unless_the_port_is_fixed():
    def ring(**options):
        with virtual(**options) as cluster:
            return sha1(repr([node.address for node in cluster]).encode()).digest()

    assert len({ring(seed=seed) for seed in range(10)}) == 10
    assert len({ring(seed=seed, port=7000) for seed in range(10)}) == 1


@pytest.mark.sockets
@pytest.mark.parametrize("carrier", ["real", "virtual"])
def test_send_takes_a_contact(carrier):
    with Cluster(Greeter, 2, 1, carrier=carrier) as cluster:
        cluster[0].greet(cluster[1].contact())

        cluster.wait_until(lambda _: cluster[1].count() == 1)


@pytest.mark.parametrize("name", ["run.json", "trace.msgpack", "end.msgpack"])
def test_a_run_folder_with_another_file_of_that_name_is_refused(tmp_path, name):
    (tmp_path / name).write_text('{"protocol": "mine"}')

    with pytest.raises(ClusterError, match=f"{name} is not from a run"):
        virtual(run_folder=tmp_path).start()

    assert [file.read_text() for file in tmp_path.iterdir()] == ['{"protocol": "mine"}']


def test_a_run_replaces_only_the_files_of_the_earlier_run(tmp_path):
    (tmp_path / "hosts.log").write_text("mine")
    for seed in 1, 2:
        virtual(run_folder=tmp_path, seed=seed).start().close()

    assert '"seed": 2' in (tmp_path / "run.json").read_text()
    assert (tmp_path / "hosts.log").read_text() == "mine"


def test_a_save_that_fails_leaves_the_old_picture(tmp_path):
    resource = pytest.importorskip("resource")
    path = tmp_path / "overlay.html"
    path.write_text("old")
    limits = resource.getrlimit(resource.RLIMIT_FSIZE)
    with virtual() as cluster:
        picture = still(cluster)
    resource.setrlimit(resource.RLIMIT_FSIZE, (100, limits[1]))
    try:
        with pytest.raises(OSError, match=r"overlay\.html"):
            picture.save(path)
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, limits)

    assert [file.read_text() for file in tmp_path.iterdir()] == ["old"]


@pytest.mark.sockets
@pytest.mark.slow
def test_a_capture_replaces_the_old_one_only_when_it_is_written(tmp_path, monkeypatch):
    path = tmp_path / "run.pcapng"
    path.write_bytes(b"old")
    append = tap_merge.append_packets

    def on_full_disk(*args):
        return append(*args)[0], "the file could not be written: No space left"

    with Cluster(Greeter, 2, 1) as cluster:
        with monkeypatch.context() as patch:
            patch.setattr(tap_merge, "append_packets", on_full_disk)
            with cluster.capture(path, source="tap", overwrite=True) as partial:
                pass
        with cluster.capture(path, overwrite=True) as packets:
            cluster[0].greet(cluster[1].address)
            assert path.read_bytes() == b"old"

    assert partial.path != path == packets.path
    assert len(Packets.open(path)) == 1


@pytest.mark.sockets
@pytest.mark.slow
def test_a_capture_on_a_shared_address_has_late_nodes_and_no_other_program():
    with (
        Cluster(Greeter, 2, 1, addresses="shared") as cluster,
        socket.socket(type=socket.SOCK_DGRAM) as other,
    ):
        other.bind(("127.0.0.2", cluster[0].address[1]))
        with cluster.capture() as packets:
            other.sendto(b"secret", other.getsockname())
            cluster.add(2)
            cluster[2].greet(cluster[3].address)
        with (
            pytest.raises(CaptureError, match='source="tap"'),
            cluster.capture(source="dumpcap"),
        ):
            pass

    assert len(packets) == 1
    assert b"secret" not in packets.path.read_bytes()


@pytest.mark.sockets
def test_an_interrupted_start_leaves_no_control_socket_open(monkeypatch):
    def interrupt(*_):
        raise KeyboardInterrupt

    def open_contexts():
        contexts = (x for x in gc.get_objects() if type(x) is zmq.Context)
        return {context for context in contexts if not context.closed}

    monkeypatch.setattr(launcher, "command", interrupt)
    before = open_contexts()
    cluster = Cluster(Greeter, 1)
    with pytest.raises(KeyboardInterrupt):
        cluster.start()

    assert open_contexts() <= before
