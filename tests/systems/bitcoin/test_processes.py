"""Bitcoin on sockets: the commands, and Wireshark's dissection of the traffic."""

import json
import subprocess
import sys

import pytest

from p2pkit import Cluster
from p2pkit.cli.node import NodePlan, run_call
from p2pkit.systems.bitcoin.protocol import COIN, Bitcoin
from p2pkit.systems.bitcoin.protocol import messages as m
from p2pkit.systems.bitcoin.protocol.wallet import Wallet
from p2pkit.systems.bitcoin.protocol.wire import MESSAGE_TYPES
from tests.support.wireshark import complaints, fields, needs_tshark

pytestmark = pytest.mark.sockets


@pytest.fixture
def start():
    children = []

    def start(*options):
        command = [sys.executable, "-m", "p2pkit", "node", "bitcoin", *options]
        command += ["--listen", "127.0.0.1:0"]
        children.append(subprocess.Popen(command, stdout=subprocess.PIPE))
        return map(json.loads, children[-1].stdout)

    yield start
    for child in children:
        child.kill()
        child.communicate()


@pytest.mark.essential
def test_calls_mine_and_pay_and_a_new_miner_extends_the_chain(start, capsys):
    there, bob = next(start())["listen"], Wallet("bob").address

    def call(verb, *words):
        run_call(
            NodePlan.of("bitcoin", None, [there], [], None, False), verb, words, 30
        )
        return json.loads(capsys.readouterr().out)

    assert call("mine", "100") == call("tip")
    assert call("balance") == 50 * COIN
    assert call("pay", bob, "1000") != call("pay", bob, "1000")
    assert call("balance", bob) == 2000
    lines = start("--bootstrap", there, "--mine", "0.2")
    assert next(one for one in lines if one.get("height") == 101)["sender"] is None


class Talkative(Bitcoin):
    def say_the_rest(self):
        """Send the message types that a normal run does not produce."""
        for stream in self.peers.ready:
            self.ctx.send(stream, m.Reject(b"tx", 16, b"dust", bytes(32)))
            self.ctx.send(stream, m.GetBlocks(self.chain.locator()))
            self.ctx.send(stream, m.GetBlockTxn(self.chain.tip.hash, (0,)))
            self.ctx.send(stream, m.GetData(((m.TX, bytes(32)),)))


@pytest.mark.slow
@needs_tshark
def test_tshark_recognizes_every_message(tmp_path):
    path = tmp_path / "chain.pcapng"
    with Cluster(Talkative, 1, 1, compact=True, maturity=1, progress="none") as net:
        net[0].mine(3)
        with net.capture(path):
            net.add()
            net[0].say_the_rest()
            net[0].pay(net[1].wallet_address(), COIN)
            net[0].mine()
        options = ("-d", f"tcp.port=={net[0].address[1]},bitcoin")

    rows = fields(path, "bitcoin", "bitcoin.command", options=options)
    named = {one.encode() for row in rows for one in row["bitcoin.command"]}
    assert named == {*MESSAGE_TYPES, b"version", b"tx"}
    assert complaints(path, "bitcoin && _ws.expert.severity == error", *options) == []
