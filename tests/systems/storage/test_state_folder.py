"""A store's ``--state`` folder holds every acknowledged write, and is a backup."""

import asyncio
import errno
import json
import os
import random
import shutil
import signal
import sqlite3
import subprocess
import sys
from contextlib import asynccontextmanager, closing, suppress
from itertools import count, takewhile
from types import SimpleNamespace

import pytest
from msgspec import msgpack

from p2pkit import Cluster
from p2pkit.cluster import node_database
from p2pkit.cluster.backup import BackupError, read_backup
from p2pkit.core import RequestTimeout, format_address, parse_address
from p2pkit.net import Network
from p2pkit.protocols import Crdt, Dynamo, Storage
from p2pkit.systems.storage.cli import prepare
from p2pkit.systems.storage.dynamo import replica
from tests.support.sizes import large

pytestmark = pytest.mark.sockets

ANY_PORT = "127.0.0.1", 0
ALONE = {Dynamo: {"n": 1, "r": 1, "w": 1}, Storage: {"k": 1, "n": 1}, Crdt: {}}


class LabeledDynamo(Dynamo):
    """A user's subclass, which saves more than the store."""

    label = b""

    def save(self):
        return self.label + b"|" + super().save()

    def restore(self, saved):
        self.label, _, rest = saved.partition(b"|")
        super().restore(rest)


def config_of(kind, **more):
    settings = next(ALONE[base] for base in ALONE if issubclass(kind, base))
    return kind.Config(**settings, **more)


@asynccontextmanager
async def serving(kind, folder, listen=ANY_PORT):
    """Run a node with a state folder in this process; yield it and its network."""
    plan = SimpleNamespace(protocol_class=kind, listen=listen)
    service = prepare(plan, state=folder)
    async with Network(seed=random.getrandbits(64)) as network:
        node = network.add("node", kind, listen, config=config_of(kind))
        async with service(node):
            await network.run(node.protocol.bootstrap([]), 30)
            yield node, network


async def guest_of(network, kind, address):
    config = config_of(kind, read_only=True)
    guest = network.add("guest", kind, ANY_PORT, config=config).protocol
    await network.run(guest.bootstrap([address]), 30)
    return guest


def stored(folder, kind):
    [disk] = read_backup(folder, kind)
    return disk.data


def dynamo_folder(folder):
    async def write():
        async with serving(Dynamo, folder) as (node, network):
            await network.run(node.protocol.put(b"key", b"a value"), 30)

    asyncio.run(write())


def test_dynamo_folder_equals_save_after_each_acknowledgment(tmp_path, monkeypatch):
    monkeypatch.setattr(replica, "MAX_NONCES", 4)
    rng = random.Random(7)

    async def run():
        async with serving(Dynamo, tmp_path) as (node, network):
            guest = await guest_of(network, Dynamo, node.me.address)
            for _ in range(20):
                key = b"%d" % rng.randrange(5)
                if rng.random() < 0.3:
                    await network.run(guest.delete(key), 30)
                else:
                    await network.run(guest.put(key, rng.randbytes(9), ()), 30)
                assert stored(tmp_path, Dynamo) == node.protocol.save()

    asyncio.run(run())


def test_keys_that_were_handed_off_leave_the_folder(tmp_path):
    async def run():
        async with serving(Dynamo, tmp_path) as (node, network):
            guest = await guest_of(network, Dynamo, node.me.address)
            for number in range(40):
                await network.run(guest.put(b"%d" % number, b"value"), 30)
            other = network.add("other", Dynamo, ANY_PORT, config=config_of(Dynamo))
            await network.run(other.protocol.bootstrap([node.me.address]), 30)
            held = node.protocol.replica
            held.sync_with_ring()
            for key in list(held.hints):
                await network.run(
                    node.protocol._start_operation(
                        "hand off", lambda key=key: held.hand_off(key)
                    ),
                    30,
                )
        return set(held.data)

    kept = asyncio.run(run())

    assert len(kept) < 40
    assert set(msgpack.decode(stored(tmp_path, Dynamo))[1]) == kept


def test_a_dropped_fragment_leaves_the_folder(tmp_path):
    async def run():
        async with serving(Storage, tmp_path) as (node, network):
            guest = await guest_of(network, Storage, node.me.address)
            for value in (b"dropped", b"kept"):
                await network.run(guest.put(value), 30)
            disk = node.protocol.disk
            disk.drop(next(iter(disk.fragments)))
        return node.protocol.save()

    assert asyncio.run(run()) == stored(tmp_path, Storage)
    assert b"dropped" not in stored(tmp_path, Storage)


@pytest.mark.parametrize("kind", [Dynamo, Storage])
def test_a_put_writes_only_its_own_value(tmp_path, monkeypatch, kind):
    written_bytes = []
    write_rows = node_database.write_rows

    def count_bytes(path, rows, **options):
        written_bytes.append(sum(len(value or b"") for value in rows.values()))
        write_rows(path, rows, **options)

    async def run():
        async with serving(kind, tmp_path) as (node, network):
            guest = await guest_of(network, kind, node.me.address)
            for number in range(10):
                key = [b"%d" % number] if kind is Dynamo else []
                await network.run(guest.put(*key, bytes([number]) * 1000), 30)

    monkeypatch.setattr(node_database, "write_rows", count_bytes)
    asyncio.run(run())

    assert 1000 < max(written_bytes) < 2000


def test_a_change_takes_one_commit(tmp_path):
    path = tmp_path / "state.sqlite"

    def commits():
        return int.from_bytes(path.read_bytes()[24:28])  # SQLite's change counter

    node_database.write_rows(path, {node_database.OUTLINE: b"old"}, is_whole=True)
    before = commits()
    node_database.write_rows(path, {node_database.OUTLINE: b"new"}, is_whole=False)

    assert commits() == before + 1


@pytest.mark.parametrize("kind", [Dynamo, Storage])
def test_a_restart_rewrites_no_entry(tmp_path, kind):
    async def fill():
        async with serving(kind, tmp_path) as (node, network):
            key = [b"key"] if kind is Dynamo else []
            await network.run(node.protocol.put(*key, b"value"), 30)
        return node.me.address

    async def restart(address):
        async with serving(kind, tmp_path, address) as (node, _):
            pass
        return node.protocol.save()

    address = asyncio.run(fill())
    with closing(sqlite3.connect(tmp_path / "state.sqlite")) as database:
        for change in "UPDATE", "DELETE":
            database.execute(
                f"CREATE TRIGGER no_{change} BEFORE {change} ON p2pkit_state "
                "WHEN old.part >= 0 BEGIN SELECT RAISE(ABORT, 'disk is full'); END"
            )

    assert asyncio.run(restart(address)) == stored(tmp_path, kind)
    assert b"value" in stored(tmp_path, kind)


def test_a_whole_state_replaces_the_rows_that_differ(tmp_path):
    path = tmp_path / "state.sqlite"
    for state in {"kept": 1, "changed": 2, "gone": 3}, {"kept": 1, "changed": 4}:
        rows = {(0, msgpack.encode(key)): msgpack.encode(state[key]) for key in state}
        rows[node_database.OUTLINE] = msgpack.encode([{}])

        node_database.write_rows(path, rows, is_whole=True)

        assert msgpack.decode(node_database.read_state(path, has_locks=True)) == [state]


def test_a_folder_works_where_sqlite_gets_no_lock(tmp_path, monkeypatch):
    folder = tmp_path / "50% of #1"
    folder.mkdir()
    connect = sqlite3.connect

    def connect_on_share(name, **options):
        """Open a busy database in place of any that needs a lock."""
        if str(name).endswith("-none"):
            return connect(name, **options)
        return connect(tmp_path / "busy", timeout=0)

    with closing(connect(tmp_path / "busy")) as holder:
        holder.execute("BEGIN EXCLUSIVE")
        monkeypatch.setattr(sqlite3, "connect", connect_on_share)
        dynamo_folder(folder)
        assert b"a value" in stored(folder, Dynamo)

        monkeypatch.setattr(node_database, "LOCK_TIMEOUT_S", 0)
        (folder / "state.p2pkit-lock").write_text("77\nelsewhere\n")
        with pytest.raises(BackupError, match=r"77 on elsewhere.*state\.p2pkit-lock"):
            stored(folder, Dynamo)


def test_a_subclass_keeps_what_its_own_save_adds(tmp_path):
    async def run():
        async with serving(LabeledDynamo, tmp_path) as (node, network):
            node.protocol.label = b"mine"
            await network.run(node.protocol.put(b"key", b"value"), 30)
        async with serving(LabeledDynamo, tmp_path, node.me.address) as (node, network):
            value = await network.run(node.protocol.read(b"key"), 30)
            return node.protocol.label, value

    assert asyncio.run(run()) == (b"mine", b"value")


def test_a_folder_that_is_deleted_under_a_node_is_written_again(tmp_path):
    folder = tmp_path / "state"

    async def run():
        async with serving(Dynamo, folder) as (node, network):
            guest = await guest_of(network, Dynamo, node.me.address)
            await network.run(guest.put(b"before", b"1"), 30)
            shutil.rmtree(folder)
            await network.run(guest.put(b"after", b"2"), 30)

    asyncio.run(run())

    assert list(msgpack.decode(stored(folder, Dynamo))[1]) == [b"before", b"after"]


def test_a_database_without_its_manifest_is_refused_and_left_alone(tmp_path):
    old, new = tmp_path / "old", tmp_path / "new"
    dynamo_folder(old)
    [disk] = read_backup(old, Dynamo)
    (old / "backup.json").unlink()

    async def start(folder):
        async with serving(Dynamo, folder, disk.address) as (node, _):
            return set(node.protocol.replica.data)

    with pytest.raises(BackupError, match=r"has state\.sqlite, but no backup\.json"):
        asyncio.run(start(old))

    assert asyncio.run(start(new)) == set()
    shutil.copy(new / "backup.json", old)
    assert asyncio.run(start(old)) == {b"key"}


@pytest.mark.parametrize(
    "step",
    ["node_database.create", "backup.replace_file", "node_database.write_rows"],
)
def test_a_first_start_that_fails_at_any_step_can_be_repeated(
    tmp_path, monkeypatch, step
):
    def fill_the_disk(*args, **kwargs):
        raise OSError(errno.ENOSPC, "No space left on device")

    with monkeypatch.context() as patch:
        patch.setattr(f"p2pkit.cluster.{step}", fill_the_disk)
        with pytest.raises(BackupError, match="No space left"):
            dynamo_folder(tmp_path)

    dynamo_folder(tmp_path)

    assert list(msgpack.decode(stored(tmp_path, Dynamo))[1]) == [b"key"]


def test_a_cluster_restores_a_folder_and_can_overwrite_it(tmp_path):
    dynamo_folder(tmp_path)

    with Cluster(Dynamo, 3, carrier="virtual", seed=7).wait_ready() as cluster:
        cluster.restore(tmp_path)
        assert cluster[1].read(b"key") == b"a value"
        with pytest.raises(BackupError, match="has a backup"):
            cluster.backup(tmp_path)
        cluster.backup(tmp_path, overwrite=True)

    assert len(read_backup(tmp_path, Dynamo)) == 3


@pytest.mark.parametrize(
    "damage",
    [
        lambda data: data.replace(b"a value", b"a valve"),
        lambda data: data[: len(data) // 2],
        lambda data: b"",
        lambda data: b"text" * 100,
    ],
)
def test_a_damaged_database_is_refused_and_left_alone(tmp_path, damage):
    dynamo_folder(tmp_path)
    path = tmp_path / "state.sqlite"
    damaged = damage(path.read_bytes())
    path.write_bytes(damaged)

    with pytest.raises(BackupError, match=r"state\.sqlite cannot be read"):
        dynamo_folder(tmp_path)

    assert path.read_bytes() == damaged


LAUNCHER = """
import gc, json, os, sys
import p2pkit.cli.node, p2pkit.systems.storage.cli
from p2pkit.cli.app import build
from p2pkit.protocols import Dynamo, Storage
command = build("node")
gc.freeze()
for line in sys.stdin:
    if not os.fork():
        print(os.getpid(), flush=True)
        command(json.loads(line))
    os.wait()
    print("ended", flush=True)
"""
"""Forks a node for each command, since the imports take longer than all the rest."""


@pytest.fixture
def launcher():
    command = [sys.executable, "-c", LAUNCHER]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    with subprocess.Popen(command, **pipes, start_new_session=True) as process:
        yield process
        os.killpg(process.pid, signal.SIGKILL)


def start_node(launcher, kind, folder, listen):
    """Return a node's process id and address, once it has opened its folder."""
    command = ["node", kind.__name__.lower()]
    command += ["--listen", format_address(listen), "--state", str(folder)]
    command += [f"--set={name}={value}" for name, value in ALONE[kind].items()]
    print(json.dumps(command), file=launcher.stdin, flush=True)
    lines = output_of_node(launcher)
    pid = int(next(lines))
    address = parse_address(json.loads(next(lines))["listen"])
    assert any('"state"' in line for line in lines)
    return pid, address


def output_of_node(launcher):
    return takewhile(lambda line: line != "ended\n", launcher.stdout)


@pytest.mark.skipif(os.name == "nt", reason="needs fork")
@pytest.mark.slow
@pytest.mark.timeout(1200)
@pytest.mark.parametrize("kind", [Dynamo, Storage])
@pytest.mark.parametrize("kills", [2, large(200)])
def test_a_kill_at_a_random_moment_loses_no_acknowledged_write(
    tmp_path, launcher, kind, kills
):
    rng = random.Random(7)
    acknowledged = {}
    numbers = count()

    async def put(network, guest):
        value = rng.randbytes(rng.randrange(8, 3000))
        key = b"%d" % next(numbers)
        arguments = (key, value) if kind is Dynamo else (value,)
        result = await network.run(guest.put(*arguments), 30)
        acknowledged[key if kind is Dynamo else result] = value

    async def keep_writing(network, guest):
        with suppress(RequestTimeout):
            while True:
                await put(network, guest)

    async def write_until_killed(pid, address):
        async with Network(seed=rng.getrandbits(64)) as network:
            guest = await guest_of(network, kind, address)
            await put(network, guest)
            writers = [asyncio.create_task(keep_writing(network, guest)) for _ in "abc"]
            await asyncio.sleep(rng.uniform(0, 0.05))  # the random moment
            os.kill(pid, signal.SIGKILL)
            await asyncio.to_thread(list, output_of_node(launcher))
            for writer in writers:
                writer.cancel()
            await asyncio.wait(writers)

    async def read_all(address):
        async with Network(seed=rng.getrandbits(64)) as network:
            guest = await guest_of(network, kind, address)
            read = guest.read if kind is Dynamo else guest.get
            return {key: await network.run(read(key), 30) for key in acknowledged}

    address = ANY_PORT
    for _ in range(kills):
        pid, address = start_node(launcher, kind, tmp_path, address)
        asyncio.run(write_until_killed(pid, address))

    start_node(launcher, kind, tmp_path, address)
    assert asyncio.run(read_all(address)) == acknowledged
    assert len(acknowledged) >= kills
