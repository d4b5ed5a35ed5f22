"""The overlay contract rejects broken protocols, and the registered ones keep it."""

from dataclasses import replace
from functools import partial

import pytest

from p2pkit.core import (
    Contact,
    Edge,
    LabError,
    LocalProtocolError,
    Message,
    MsgpackCodec,
    Operation,
    Settings,
)
from p2pkit.core.description import Contract, Description, Inherent
from p2pkit.harness import check_contract
from p2pkit.harness.contract.check import CLAIMS, DISTURBANCES, ON_SOCKETS
from p2pkit.protocols import (
    PROTOCOLS,
    AntiEntropy,
    Cyclon,
    Gnutella,
    HyParView,
    NaiveGossip,
    Swim,
)
from p2pkit.protocols.fixed_view import FixedView
from p2pkit.protocols.registry import describe
from tests.support.sizes import large


class Text(Message, frozen=True):
    text: str


def write(node, text):
    yield node.add(text)


def read(node, text, _):
    return (yield node.has(text))


CONTRACT = Contract(write=write, read=read, within_s=5.0)


class MirrorConfig(Settings, frozen=True):
    expire_s: float = 5000.0


class Mirror(FixedView):
    """Sends each text to all peers once, and has no disk."""

    codec, topology, Config = MsgpackCodec(Text), "complete", MirrorConfig
    description = Description(contracts=[CONTRACT])

    def __init__(self, ctx, config):
        super().__init__(ctx, config)
        self.texts = {}

    def add(self, text):
        self.texts[text] = self.ctx.now()
        for peer in self.view:
            self.ctx.send(peer, Text(text))

    def has(self, text):
        return text in self.texts

    def receive(self, sender, message):
        self.texts[message.text] = self.ctx.now()


def variant(base=Mirror, contract=None, **members):
    if contract is not None:
        members["description"] = Description(contracts=[contract])
    return type("Variant", (base,), members)


def run(protocol, disturbance, seed=0, **options):
    return check_contract(protocol, disturbance, seed, nodes=6, **options)


def test_holds_if_nothing_is_lost():
    verdict = run(Mirror, "leaves")
    assert verdict
    assert verdict.total > 30


@pytest.mark.parametrize(
    "cell",
    sorted(set(DISTURBANCES) - {"leaves", "nemesis", "slow-uplinks", "long-links"}),
)
def test_each_disturbance_breaks_a_protocol_without_repair(cell):
    verdict = run(Mirror, cell)
    assert (verdict.outcome, verdict.claim) == ("fails", CLAIMS["kept"])
    assert "inherent" not in verdict.evidence


@pytest.mark.slow
def test_the_nemesis_breaks_a_protocol_without_repair():
    claims = [one.claim for x in range(5) if not (one := run(Mirror, "nemesis", x))]
    assert set(claims) == {CLAIMS["kept"]}


def test_leaves_lose_what_is_not_replicated():
    contract = replace(describe(Gnutella).contracts[0], inherent=())
    verdict = run(variant(Gnutella, contract), "leaves")
    assert (verdict.outcome, verdict.claim) == ("fails", CLAIMS["kept"])


@pytest.mark.parametrize(("writes", "when"), [(0, "before the disturbance, "), (2, "")])
def test_refusing_writes_does_not_pass(writes, when):
    def add(node, text):  # each node writes twice before the disturbance
        node.tries = getattr(node, "tries", 0) + 1
        if node.tries > writes:
            raise LocalProtocolError("refused")
        Mirror.add(node, text)

    verdict = run(variant(add=add), "partition-10m")
    assert (verdict.outcome, verdict.claim) == ("fails", when + CLAIMS["fresh"])
    assert "cannot write: refused" in verdict.detail


def test_the_cluster_ages_past_its_longest_setting():
    def has(node, text):
        return node.ctx.now() - node.texts[text] < node.config.expire_s

    verdict = run(variant(has=has), "leaves")
    assert verdict.claim == f"before the disturbance, {CLAIMS['kept']}"


def test_a_write_is_read_at_other_nodes():
    verdict = run(variant(receive=lambda *_: None), "leaves")
    assert (verdict.outcome, verdict.exact) == ("fails", 0)


def test_a_split_fails_even_where_lost_writes_are_inherent():
    def neighbors(node):
        if node.ctx.now() < 6000:
            yield from (Edge("view", Contact(0, one)) for one in node.view)

    excused = replace(CONTRACT, inherent=[Inherent("no repair", ["long-outage"])])
    verdict = run(variant(contract=excused), "long-outage")
    assert not verdict
    assert verdict.evidence["inherent"] == "no repair"
    assert not run(variant(contract=excused), "short-outage").evidence
    verdict = run(variant(contract=excused, neighbors=neighbors), "long-outage")
    assert verdict.outcome == "fails"
    assert "inherent" not in verdict.evidence


def test_a_crash_fails_the_run():
    def bootstrap(node, contacts):
        if node.ctx.me.address <= min(contacts):
            node.ctx.after(100, lambda: 1 / 0)
        return Mirror.bootstrap(node, contacts)

    verdict = run(variant(bootstrap=bootstrap), "leaves")
    assert verdict.outcome == "fails"
    assert "ZeroDivisionError" in verdict.detail


def test_a_bug_in_a_script_is_no_refused_write():
    def broken(node, text):
        yield node.add(text.missing)

    with pytest.raises(AttributeError, match="missing"):
        run(variant(contract=replace(CONTRACT, write=broken)), "leaves")


@pytest.mark.parametrize("base", [Swim, Cyclon])
@pytest.mark.slow
def test_views_that_keep_dead_nodes_fail(base):
    def __init__(node, *args):
        base.__init__(node, *args)
        if base is Swim:
            node.beliefs.suspect = lambda *_, **__: None
        else:
            node.shuffle = lambda on_end=lambda: None: on_end()

    # One that leaves says so; one that crashes has to be detected.
    verdict = run(variant(base, __init__=__init__), "bootstrap-loss")
    assert (verdict.outcome, verdict.claim) == ("fails", CLAIMS["views"])


def test_a_broadcast_that_reaches_no_peer_fails():
    verdict = run(variant(HyParView, broadcast=lambda node, payload: b"id"), "leaves")
    assert (verdict.outcome, verdict.exact) == ("fails", 0)


class Prober(Mirror):
    """Pings each peer once a minute, and ten times as often if it does not reply."""

    def __init__(self, ctx, config):
        super().__init__(ctx, config)
        self.heard_s = {}
        ctx.after(6, self.probe)

    def probe(self):
        self.ctx.after(6, self.probe)
        for peer in self.view:
            if self.ctx.now() - self.heard_s.get(peer, 0) > 60:
                self.ctx.send(peer, Text("ping" * 20))

    def receive(self, sender, message):
        self.heard_s[sender] = self.ctx.now()
        if message.text.startswith("ping"):
            self.ctx.send(sender, Text("pong"))
        super().receive(sender, message)


@pytest.mark.slow
def test_probing_departed_peers_for_ever_is_not_idle():
    contract = replace(CONTRACT, max_idle_ratio=2)
    assert run(variant(contract=contract), "leaves")
    assert run(variant(Prober, contract), "slow-uplinks")
    assert run(Prober, "leaves")  # it does not make the claim
    verdict = run(variant(Prober, contract), "leaves")
    assert (verdict.outcome, verdict.claim) == ("fails", CLAIMS["idle"])


@pytest.mark.parametrize(("k", "holds"), [(2, False), (3, True), (6, True)])
def test_more_than_twice_k_copies_fail(k, holds):
    verdict = run(
        variant(contract=replace(CONTRACT, holds=read, copies=k)), "slow-uplinks"
    )
    assert bool(verdict) == holds
    assert holds or "6 nodes hold w0000x, where k is 2" in verdict.detail


def test_fewer_than_half_of_k_copies_fail():
    def only_the_first(node, text, _):
        yield node.has(text)
        return node.index == 0

    contract = replace(CONTRACT, holds=only_the_first, copies=3)
    verdict = run(variant(contract=contract), "slow-uplinks")
    assert (verdict.outcome, verdict.claim) == ("fails", CLAIMS["copies"])


def test_slow_uplinks_break_a_protocol_that_sends_too_much():
    def add(node, text):
        for _ in range(80):
            node.ctx.send(node.view[0], Text(1000 * "x"))
        Mirror.add(node, text)

    assert run(variant(add=add), "leaves")
    assert not run(variant(add=add), "slow-uplinks")


@pytest.mark.parametrize("takes_turns", [False, True])
def test_long_links_break_a_protocol_that_writes_one_at_a_time(takes_turns):
    def add(node, text):
        Mirror.add(node, text)
        now = node.ctx.now()
        began_s = max(now, getattr(node, "busy_s", 0.0)) if takes_turns else now
        node.busy_s = began_s + 0.3
        operation = Operation("add")
        node.ctx.after(node.busy_s - now, lambda: operation.finish(None))
        return operation

    verdict = run(variant(add=add), "long-links")
    assert bool(verdict) != takes_turns
    assert verdict or verdict.claim == CLAIMS["time"]


def test_a_seed_decides_the_run():
    first, again, other = (run(Mirror, "churn", seed) for seed in (1, 1, 2))
    assert first == again != other


@pytest.mark.parametrize(
    ("protocol", "options", "message"),
    [
        (Mirror, {"disturbance": "flood"}, "disturbance must be one of"),
        (Mirror, {"disturbance": "churn", "carrier": "real"}, "restart-all"),
        (Mirror, {"nodes": 3}, "at least 6"),
        (Mirror, {"seed": None}, "seed"),
        (Gnutella, {}, "floods"),
        (FixedView, {}, "needs contracts"),
        ("chord", {}, "must be a class"),
        (variant(contract=Contract()), {}, "needs write and read"),
        (variant(contract=Contract(write=write)), {}, "needs write and read"),
        (variant(contract=replace(CONTRACT, readers=-1)), {}, "readers"),
        (variant(contract=replace(CONTRACT, copies=3)), {}, "holds"),
        (variant(contract=replace(CONTRACT, holds=read, copies="k")), {}, "copies"),
        (
            variant(contract=replace(CONTRACT, inherent=[Inherent("", ["outage"])])),
            {},
            "Inherent lists",
        ),
    ],
)
def test_rejects_invalid_arguments(protocol, options, message):
    with pytest.raises(LabError, match=message):
        check_contract(protocol, **{"disturbance": "leaves"} | options)


# The protocols of the kit.

ROWS = (
    "kademlia", "chord", "gnutella:floods", "gnutella:walks", "supernodes", "rumor",
    "anti-entropy", "swim", "cyclon", "hyparview", "plumtree", "gossipsub",
)  # fmt: skip

IN_CI = {
    "short-outage": ("rumor", "swim"),
    "long-outage": ("gnutella:floods", "gossipsub"),
    "partition-45s": ("anti-entropy", "plumtree"),
    "partition-10m": ("chord", "hyparview"),
    "partition-2h": ("cyclon",),
    "restart-some": ("gnutella:walks",),
    "restart-all": ("kademlia", "rumor"),
    "bootstrap-loss": ("swim", "hyparview"),
    "growth": ("cyclon",),
    "leaves": ("anti-entropy", "gnutella:walks"),
    "churn": ("supernodes", "gossipsub"),
    "nemesis": ("cyclon",),
    "slow-uplinks": ("gnutella:floods",),
    "long-links": ("kademlia", "chord"),
    "lost-disks": ("supernodes",),
    "turnover": ("plumtree",),
}
"""The cells that CI runs: each row has at least two. `make thorough` has the rest."""

SOCKETS_IN_CI = {"short-outage": (), "restart-all": ("hyparview",)}


def cells(names, in_ci):
    for cell in names:
        for row in ROWS:
            is_in_ci = row in in_ci.get(cell, ROWS)
            mark = pytest.mark.slow if is_in_ci else pytest.mark.thorough
            yield pytest.param(row, cell, marks=mark)


def require_contract(row, cell, **options):
    protocol, _, name = row.partition(":")
    verdict = check_contract(PROTOCOLS[protocol], cell, name=name, **options)
    assert verdict or "inherent" in verdict.evidence, verdict


@pytest.mark.parametrize(("row", "cell"), list(cells(DISTURBANCES, IN_CI)))
def test_keeps_the_contract(row, cell):
    require_contract(row, cell)


@pytest.mark.slow
@pytest.mark.parametrize("cell", ["turnover", large("partition-10m")])
def test_anti_entropy_keeps_the_contract_over_peer_sampling(cell):
    [fixed] = describe(AntiEntropy).contracts
    options = {**fixed.options, "peer_sampling": True}
    sampled = variant(AntiEntropy, replace(fixed, options=options, within_s=300))
    verdict = run(sampled, cell)
    assert verdict, verdict


@pytest.mark.thorough
@pytest.mark.timeout(900)
@pytest.mark.parametrize("row", ["kademlia", "chord"])
@pytest.mark.parametrize("cell", DISTURBANCES)
def test_a_dht_keeps_the_contract_with_many_more_nodes_than_copies(row, cell):
    require_contract(row, cell, nodes=12 if cell == "growth" else 64)


@pytest.mark.sockets
@pytest.mark.timeout(900)
@pytest.mark.parametrize(("row", "cell"), list(cells(ON_SOCKETS, SOCKETS_IN_CI)))
def test_keeps_the_contract_on_sockets(row, cell):
    require_contract(row, cell, nodes=6, carrier="real")


@pytest.mark.slow
@pytest.mark.sockets
@pytest.mark.timeout(300)
def test_keeps_the_contract_after_an_outage_of_two_seconds_on_sockets(monkeypatch):
    outage = DISTURBANCES["short-outage"].func
    monkeypatch.setitem(DISTURBANCES, "short-outage", partial(outage, 2.0))
    require_contract("chord", "short-outage", nodes=6, carrier="real")


class LateMirror(Mirror):
    """Reports its copies only once it has run for `expire_s`."""

    def __init__(self, ctx, config):
        super().__init__(ctx, config)
        self.settled_s = ctx.now() + config.expire_s

    def stores(self):
        return self.ctx.now() >= self.settled_s


def stores(node, *_):
    return (yield node.stores())


@pytest.mark.slow
@pytest.mark.sockets
@pytest.mark.parametrize(("repair_s", "within_s"), [(3.0, 30.0), (5000.0, 2.0)])
def test_on_sockets_the_copies_have_the_whole_time_to_recover(repair_s, within_s):
    contract = replace(
        CONTRACT,
        keeps_writes=False,
        holds=stores,
        copies=6,
        within_s=within_s,
        options={"expire_s": repair_s},
    )
    verdict = run(variant(LateMirror, contract), "restart-all", carrier="real")
    assert bool(verdict) == (repair_s < within_s), verdict
    assert verdict or verdict.claim == CLAIMS["copies"]


def returns_a_call(node, *_):
    yield 0.1
    return node.inspect()


def compares_a_call(node, *_):
    yield 0.1
    return node.inspect() is not None


def returns_data(node, *_):
    return [(yield node.inspect())]


def is_no_script(node, *_):
    return True


@pytest.mark.parametrize("part", ["read", "check"])
@pytest.mark.parametrize(
    "script", [returns_a_call, compares_a_call, returns_data, is_no_script]
)
def test_rejects_a_script_that_cannot_fail(script, part):
    parts = {part: script} | ({"write": returns_data} if part == "read" else {})

    class Untested(NaiveGossip):
        description = Description(contracts=[Contract(**parts)])

    with pytest.raises(TypeError, match=f"the contract's {part}"):
        check_contract(Untested, "short-outage", nodes=6)


@pytest.mark.parametrize("result", [None, True, False])
def test_a_check_that_returns_false_fails(result):
    def check(node):
        yield node.inspect()
        return result

    class Checked(NaiveGossip):
        description = Description(contracts=[Contract(check=check)])

    assert bool(check_contract(Checked, "short-outage", nodes=6)) == (
        result is not False
    )
