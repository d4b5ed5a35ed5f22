"""Find the bugs on the page "Bugs found in released libraries", and confirm them."""

import asyncio
import json
import os
import re
import socket
import subprocess
import sys
from collections.abc import AsyncIterator
from contextlib import ExitStack, asynccontextmanager
from importlib.util import find_spec
from pathlib import Path
from typing import Any

import pytest

from tests.docs.blocks import BLOCK, PAGE

pytestmark = [pytest.mark.slow, pytest.mark.sockets]

kademlia = pytest.importorskip("kademlia.network")
with pytest.MonkeyPatch.context() as patch:
    # Its import replaces this function with one that works only on Windows.
    patch.setattr(socket, "inet_ntop", socket.inet_ntop)
    pysyncobj = pytest.importorskip("pysyncobj")


ADAPTERS = PAGE.with_name("real_bugs")
RAFT_LIBRARIES = Path(sys.prefix, "raft")

needs_kademlia_dynamic = pytest.mark.skipif(
    not find_spec("kademlia_dynamic"), reason="needs kademlia-dynamic"
)
needs_raft_libraries = pytest.mark.skipif(
    not RAFT_LIBRARIES.is_dir(), reason="run make .venv/.raft"
)


def python(folder: Path, program: str) -> str:
    """Run a program that can import the adapters, and the files of docs/asyncio.md."""
    for _, title, text in BLOCK.findall(
        PAGE.with_name("asyncio.md").read_text("utf-8")
    ):
        if title:
            (folder / title).write_text(text)
    paths = [str(ADAPTERS), str(RAFT_LIBRARIES), os.environ.get("PYTHONPATH", ".")]
    settings = {
        "PYTHONHASHSEED": "0",
        "PYTHONPATH": os.pathsep.join(paths),
        "no_grpc_proxy": "127.0.0.1",
    }
    run = subprocess.run(
        [sys.executable, "-c", program],
        cwd=folder,
        capture_output=True,
        text=True,
        env=os.environ | settings,
    )
    assert run.returncode == 0, run.stdout + run.stderr
    return run.stdout


SEARCH = """
from test_dht import {trial} as trial
for seed in range(30):
    details = [one.detail for one in trial.play(seed).wrong if {claim!r} in one.claim]
    print(*details)
    if any({cause!r} in detail for detail in details):
        break
"""


@pytest.mark.parametrize(
    ("trial", "claim", "cause"),
    [("stale", "write is lost", "read()"), ("partitioned", "crashes", "set_digest")],
)
def test_the_harness_finds_the_bugs_of_kademlia(
    tmp_path: Path, trial: str, claim: str, cause: str
) -> None:
    assert cause in python(
        tmp_path, SEARCH.format(trial=trial, claim=claim, cause=cause)
    )


FIND_AND_FIX = """
from pysyncobj import SyncObj
from pysyncobj_trials import lost

def is_lost(played):
    return any("acknowledged twice" in one.claim for one in played.wrong)

failed = next(filter(is_lost, map(lost.play, range(300))))
receive = SyncObj._SyncObj__onMessageReceived

def fixed(self, node, message):
    if "serialized" in message:  # a chunk no longer raises the commit index
        message["commit_index"] = 0
    receive(self, node, message)

SyncObj._SyncObj__onMessageReceived = fixed
print(failed.case.seed, is_lost(lost.play(failed.case.seed)))
"""


@pytest.mark.thorough
@pytest.mark.timeout(600)  # up to 300 seeds, of half a second each
def test_the_harness_finds_the_lost_write_of_pysyncobj(tmp_path: Path) -> None:
    assert python(tmp_path, FIND_AND_FIX).split()[1:] == ["False"]


async def two_servers() -> list[Any]:
    """Return two connected kademlia nodes; the second is farther from "key"."""
    key = int.from_bytes(kademlia.digest("key"))
    servers = [kademlia.Server(node_id=(key ^ x).to_bytes(20)) for x in (1, 2**159)]
    for one in servers:
        await one.listen(0, "127.0.0.1")
    await servers[1].bootstrap([servers[0].transport.get_extra_info("sockname")])
    return servers


def test_kademlia_reads_an_old_value_on_real_sockets() -> None:
    async def program() -> Any:
        near, far = await two_servers()
        found = await near.set("key", 1), await far.set("key", 2), await far.get("key")
        near.stop()
        far.stop()
        return found

    assert asyncio.run(program()) == (True, True, 1)


def test_kademlia_raises_in_set_on_real_sockets() -> None:
    async def program() -> None:
        near, far = await two_servers()
        near.protocol.datagram_received = lambda *_: None
        far.protocol._wait_timeout = 0.01
        try:
            await far.set("key", 1)
        finally:
            near.stop()
            far.stop()

    with pytest.raises(ValueError, match=r"max\(\)"):
        asyncio.run(program())


def free_addresses(count: int) -> list[str]:
    with ExitStack() as stack:
        bound = [socket.create_server(("127.0.0.1", 0)) for _ in range(count)]
        return [f"127.0.0.1:{stack.enter_context(x).getsockname()[1]}" for x in bound]


ON_REAL_SOCKETS = """

from random import Random
from pysyncobj import SyncObjConf
from pysyncobj.transport import TCPTransport
from pysyncobj_trials import Log

addresses, isolated, acknowledged = {addresses!r}, set(), dict()

class Partitioned(TCPTransport):
    def send(self, node, message):
        is_cut = isolated & set([node.id, self._selfNode.id])
        return bool(is_cut) or super().send(node, message)

def start(own):
    conf = SyncObjConf(
        autoTick=False, useFork=False, connectionTimeout=600, leaderFallbackTimeout=600,
        logCompactionMinEntries=6,
    )
    others = [one for one in addresses if one != own]
    return Log(own, others, conf, transportClass=Partitioned)

def until(condition):
    while not (found := condition()):
        for one in nodes:
            one.doTick(0.005)
    return found

def append(node, item):
    def note(index, error):
        acknowledged[item] = error == 0
    node.append(item, callback=note)

nodes = list(map(start, addresses))
until(lambda: all(x.isNodeConnected(y) for x in nodes for y in x.otherNodes))
append(nodes[0], "first")
until(lambda: "first" in acknowledged)
[old] = until(lambda: [one for one in nodes if one._isLeader()])
isolated.add(old.selfNode.id)
append(old, "lost")
[new] = until(lambda: [one for one in nodes if one._isLeader() and one is not old])
for number in range(30):  # a snapshot that is too large to arrive within one tick
    item = Random(number).randbytes(50_000)
    append(new, item)
    until(lambda: item in acknowledged)
isolated.clear()
until(lambda: old.items == new.items)
print(acknowledged.get("lost"), any("lost" in one.items for one in nodes))
"""


@pytest.mark.thorough
@pytest.mark.alone
def test_pysyncobj_loses_a_write_on_real_sockets(tmp_path: Path) -> None:
    program = ON_REAL_SOCKETS.format(addresses=free_addresses(3))

    assert python(tmp_path, program) == "True False\n"


FIND_IN_KADEMLIA_DYNAMIC = """
from kademlia_dynamic_trials import expired, stale

for trial in stale, expired:
    print(next(x for x in map(trial.play, range(20)) if x.wrong).wrong[0].claim)
"""


@needs_kademlia_dynamic
def test_the_harness_finds_the_bugs_of_kademlia_dynamic(tmp_path: Path) -> None:
    claims = python(tmp_path, FIND_IN_KADEMLIA_DYNAMIC).splitlines()

    assert claims == ["no acknowledged write is lost", "a value outlives a day"]


@asynccontextmanager
async def dynamic_pair(**settings: float) -> AsyncIterator[list[Any]]:
    """Yield two connected nodes of kademlia-dynamic."""
    from kademlia_dynamic import KademliaServer

    servers = [KademliaServer(**settings) for _ in range(2)]
    for one in servers:
        await one.listen(0, "127.0.0.1")
    try:
        await servers[1].bootstrap([("127.0.0.1", servers[0].own_peer.port)])
        yield servers
    finally:
        for one in servers:
            one.stop()


@needs_kademlia_dynamic
@pytest.mark.parametrize(("has_key", "read"), [(True, "old"), (False, "new")])
def test_kademlia_dynamic_skips_a_peer_with_the_key_on_real_sockets(
    has_key: bool, read: str
) -> None:
    async def program() -> Any:
        async with dynamic_pair(query_timeout=30) as (writer, peer):
            await writer.set("key", "old")
            if not has_key:
                peer.data_store.clear()
            await writer.set("key", "new")
            return await peer.get("key")

    assert asyncio.run(program()) == read


@needs_kademlia_dynamic
@pytest.mark.thorough
@pytest.mark.alone
@pytest.mark.parametrize(("expiry_h", "read"), [(24 + 10 / 3600, None), (26, "value")])
def test_kademlia_dynamic_loses_a_value_on_real_sockets(
    expiry_h: float, read: str | None
) -> None:
    """Its default timers, scaled; a later expiry lets the publisher republish."""
    hour_s = 0.5

    async def program() -> Any:
        async with dynamic_pair(
            key_expiry_seconds=expiry_h * hour_s,
            non_publisher_restore_interval=hour_s,
            original_publisher_republish_interval=24 * hour_s,
            bucket_refresh_interval=hour_s,
        ) as (publisher, _):
            await asyncio.sleep(hour_s / 3)
            await publisher.set("key", "value")
            await asyncio.sleep(28 * hour_s)
            return await publisher.get("key")

    assert asyncio.run(program()) == read


ONLY_A_CANDIDATE_WINS = """
from aioraft import Raft
from aioraft.types import RaftState

change_state = Raft._Raft__change_state

async def fixed(self, state):
    if state is not RaftState.LEADER or self._Raft__state is RaftState.CANDIDATE:
        await change_state(self, state)
"""

FIND_AND_FIX_ELECTION = """
import re
from aioraft_trials import election

failed = [one for one in map(election.play, range(30)) if one.wrong]
for played in failed:
    terms = re.findall(r"term=(\\d+), votes_term=(\\d+)", played.wrong[0].detail)
    assert any(int(votes) < int(term) for term, votes in terms), played.wrong
Raft._Raft__change_state = fixed
print(len(failed), sum(not election.play(seed).holds for seed in range(30)))
"""


@needs_raft_libraries
@pytest.mark.thorough
@pytest.mark.timeout(300)
def test_each_second_leader_of_aioraft_won_with_old_votes(tmp_path: Path) -> None:
    printed = python(tmp_path, ONLY_A_CANDIDATE_WINS + FIND_AND_FIX_ELECTION)
    before, after = map(int, printed.split())

    assert before > 0
    assert after == 0


ELECTION_OVER_GRPC = """
import asyncio, os
from aioraft.client import GrpcRaftClient
from aioraft.server import GrpcRaftServer

class Watched(Raft):
    async def _start_election(self):
        self.counted = asyncio.Event()
        await super()._start_election()
        self.counted.set()

async def until(condition):
    while not condition():
        await asyncio.sleep(0.01)

async def start(own, others):
    server = GrpcRaftServer()
    node = await Watched.new(own, server, GrpcRaftClient(), others)
    tasks.append(asyncio.create_task(server.run(*own.split(":"))))
    while True:
        try:
            return node, await asyncio.open_connection(*own.split(":"))
        except ConnectionRefusedError:
            await asyncio.sleep(0.01)

async def main(a, b, c, silent):
    await asyncio.start_server(lambda *ends: tasks.append(ends), *silent.split(":"))
    old, _ = await start(a, [b, silent])  # its requests to c get no answer
    voter, _ = await start(b, [a, c])
    new, _ = await start(c, [a, b])
    tasks.append(asyncio.create_task(old.main()))
    await until(lambda: voter.voted_for == a)
    tasks.append(asyncio.create_task(new.main()))
    await until(new.has_leadership)
    await old.counted.wait()
    print([one.current_term for one in (old, new) if one.has_leadership()], flush=True)
    os._exit(0)  # the library has no way to stop

tasks = []
if {is_fixed}:
    Raft._Raft__change_state = fixed
asyncio.run(main(*{addresses!r}))
"""


@needs_raft_libraries
@pytest.mark.thorough
@pytest.mark.alone
@pytest.mark.parametrize(("is_fixed", "leaders"), [(False, 2), (True, 1)])
def test_aioraft_has_two_leaders_in_a_term_on_real_sockets(
    tmp_path: Path, is_fixed: bool, leaders: int
) -> None:
    program = ELECTION_OVER_GRPC.format(addresses=free_addresses(4), is_fixed=is_fixed)

    terms = json.loads(python(tmp_path, ONLY_A_CANDIDATE_WINS + program))

    assert terms == [terms[0]] * leaders


FIND_IN_CONSENSUAL = """
from consensual_trials import joining

print(next(x for x in map(joining.play, range(50)) if x.wrong).wrong[0].detail)
"""

ENQUEUE_WHILE_JOINING = """
import asyncio
from consensual.raft import Node
from consensual_trials import Tcp, serve
from yarl import URL

async def main(*addresses):
    urls = [URL("tcp://" + one) for one in addresses]
    leader = Node.from_url(urls[0], sender=Tcp())
    joiner = Node.from_url(urls[1], processors=dict(a=id), sender=Tcp())
    outcome = asyncio.Future()

    async def serve_then_enqueue(reader, writer):
        await serve(joiner, reader, writer)
        if not outcome.done():
            outcome.set_result(asyncio.create_task(joiner.enqueue("a", 1)))

    await asyncio.start_server(serve_then_enqueue, urls[1].host, urls[1].port)
    await leader.solo()
    await leader.attach_nodes(urls[1:])
    try:
        await (await outcome)
    except KeyError as error:
        print(*error.args)

asyncio.run(main(*{addresses!r}))
"""


@needs_raft_libraries
@pytest.mark.thorough
def test_the_harness_finds_the_crash_of_consensual(tmp_path: Path) -> None:
    assert re.search("KeyError.*_send_json", python(tmp_path, FIND_IN_CONSENSUAL))


@needs_raft_libraries
@pytest.mark.thorough
def test_consensual_lacks_its_leaders_address_on_real_sockets(tmp_path: Path) -> None:
    leader, joiner = free_addresses(2)

    printed = python(tmp_path, ENQUEUE_WHILE_JOINING.format(addresses=[leader, joiner]))

    assert printed.split() == [leader]
