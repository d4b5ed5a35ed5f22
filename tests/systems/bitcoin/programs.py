"""A real Bitcoin node between two of ours, all in a private network.

``python -m tests.systems.bitcoin.programs PROGRAM [NAME=VALUE]...`` prints how long
each step took, and fails at the first that times out. The settings apply to our nodes.

bcoin 1.0.2 from npm runs on Node 20 with ``"overrides": {"leveldown": "6.1.1"}``.
"""

import asyncio
import json
import subprocess
import sys
import time
from collections.abc import Callable
from http.client import HTTPConnection
from tempfile import TemporaryDirectory
from typing import Any

from p2pkit.cli.node import settings
from p2pkit.cluster.processes.private import NetworkRefused, enter_private_network
from p2pkit.core import Crashed
from p2pkit.net import Network
from p2pkit.systems.bitcoin.protocol import COIN, Bitcoin, BitcoinConfig, Refused

FIRST, THEIRS, RPC_PORT = ("127.0.0.2", 18555), ("127.0.0.1", 18444), 18443
LIMIT_S = 40.0
NO_NETWORK = 77
BCOIN_1_ADDRESS = "R9NVxTj2ewfiTUzAfn7FSsq9kxNt6fjaaZ"  # it uses a different prefix

BITCOIND = (
    "-regtest -datadir={} -bind=127.0.0.1 -port=18444 -rpcport=18443 -rpcuser=x "
    "-rpcpassword=x -dnsseed=0 -discover=0 -listenonion=0 -keypool=2 "
    "-fallbackfee=0.0002 -listen=1 -connect=127.0.0.2:18555"
)
OPTIONS = {
    "bitcoind": f"{BITCOIND} -natpmp=0",
    "bitcoind-sv": f"{BITCOIND} -upnp=0 -excessiveblocksize=0 "
    "-maxstackmemoryusageconsensus=0 -minminingtxfee=0.000005",
    "bcoin": "--network=regtest --prefix={} --memory=true --workers=false "
    "--listen=true --host=127.0.0.1 --port=18444 --http-port=18443 --api-key=x "
    "--upnp=false --discover=false --only=127.0.0.2:18555 --no-wallet",
}


def rpc(method: str, *params: Any) -> Any:
    """Make an RPC call; return None if there is no reply, as during start-up."""
    connection = HTTPConnection(THEIRS[0], RPC_PORT, timeout=LIMIT_S)
    headers = {"Authorization": "Basic eDp4", "Content-Type": "application/json"}
    try:
        request = {"method": method, "params": params, "id": 1}
        connection.request("POST", "/", json.dumps(request), headers)
        return json.load(connection.getresponse())["result"]
    except ConnectionError, ValueError:
        return None
    finally:
        connection.close()


async def run_scenario(program: str, config: BitcoinConfig) -> dict[str, Any]:
    records: list[Any] = []
    report: dict[str, Any] = {}

    async def step(name: str, has_happened: Callable[[], Any]) -> None:
        began_s = time.monotonic()
        while not has_happened():
            assert time.monotonic() < began_s + LIMIT_S, (name, report, records[-5:])
            await asyncio.sleep(0.05)
        report[name] = round(time.monotonic() - began_s, 2)

    def node(name: str, listen: tuple[str, int]) -> Any:
        own = BitcoinConfig.of(config, wallet=name)
        return network.add(name, Bitcoin, listen, config=own).protocol

    def all_are_at(best: str) -> Callable[[], bool]:
        return lambda: {a.tip().hash, b.tip().hash, rpc("getbestblockhash")} == {best}

    async with Network(seed=7, on_record=records.append) as network:
        a, b = node("a", FIRST), node("b", ("127.0.0.3", 0))
        a.mine(110)
        await step("it calls us", lambda: a.peers.ready)
        await step("it is at height 110", lambda: rpc("getblockcount") == 110)
        await network.run(b.bootstrap([THEIRS]), LIMIT_S)
        await step("we sync from it", all_are_at(a.tip().hash))
        rival = node("rival", ("127.0.0.4", 0))
        rival.restore(a.save())
        a.pay(b.wallet_address(), 70 * COIN)
        await step("our payment crosses it", lambda: b.balance() == 70 * COIN)
        for _ in range(3):
            a.mine()
            await step("our block crosses it", all_are_at(a.tip().hash))
        rival.mine(4)
        rival.bootstrap([FIRST])
        await step("it reorganizes 3 blocks", all_are_at(rival.tip().hash))
        if program != "bcoin":  # bcoin's wallet is a separate program
            rpc("createwallet", "w")
            a.pay(rpc("getnewaddress"), 5 * COIN)
            a.mine()
            await step("its wallet is paid", lambda: rpc("getbalance") == 5)
            rpc("sendtoaddress", b.wallet_address(), 1)
            await step("its wallet pays", lambda: b.balance() == 71 * COIN)
        mined = rpc("generatetoaddress", 20, a.wallet_address())
        mined = mined or rpc("generatetoaddress", 20, BCOIN_1_ADDRESS)
        await step("we follow its blocks", all_are_at(mined[-1]))
        report["ban scores"] = [one.get("banscore", 0) for one in rpc("getpeerinfo")]
        report["heard"] = sorted(network.nodes["b"].counters.received)
    troubles = [x.event for x in records if isinstance(x.event, Crashed | Refused)]
    report["troubles"] = [repr(x) for x in troubles if getattr(x, "is_dropped", True)]
    return report


def main(program: str, *pairs: str) -> None:
    try:
        enter_private_network()
    except NetworkRefused:
        sys.exit(NO_NETWORK)
    magic = ["magic=dab5bffa"] if program == "bitcoind-sv" else []
    config = settings(BitcoinConfig, [*magic, *pairs])
    with TemporaryDirectory() as folder:
        command = [program, *(one.format(folder) for one in OPTIONS[program].split())]
        with subprocess.Popen(command, stdout=subprocess.DEVNULL) as child:
            try:
                report = asyncio.run(run_scenario(program, config))
            finally:
                child.kill()
    sys.stdout.write(json.dumps(report) + "\n")


if __name__ == "__main__":
    main(*sys.argv[1:])
