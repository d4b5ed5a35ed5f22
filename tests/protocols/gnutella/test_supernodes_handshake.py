"""An ultrapeer's handshake headers satisfy third-party servents and are truthful."""

from typing import Any

import pytest

from p2pkit.protocols import Supernodes
from p2pkit.protocols.gnutella import SupernodesConfig
from p2pkit.protocols.gnutella import messages as m
from tests.protocols.gnutella.one_servent import OneServent, guid, stream

OFFER, OK = "GNUTELLA CONNECT/0.6", "GNUTELLA/0.6 200 OK"
MIN_DEGREE = 16
"""A gtk-gnutella 1.2 leaf disconnects from an ultrapeer that advertises fewer."""

URN = b"urn:sha1:" + b"A" * 32


class OneUltrapeer(OneServent):
    """A supernode (by default an ultrapeer), with the test acting as all its peers."""

    def __init__(self, **settings: Any) -> None:
        super().__init__()
        config = SupernodesConfig.of(**({"role": "ultrapeer"} | settings))
        self.node = Supernodes(self.ctx, config)

    def answer(self, number: int, **headers: str) -> Any:
        """Open a new stream, send a handshake and return the reply."""
        self.open(stream(number))
        self.greet(stream(number), OFFER, **headers)
        return self.taken(stream(number))[0]


def test_ultrapeer_advertises_dynamic_querying_and_degree():
    servent = OneUltrapeer()

    answer = servent.answer(1, x_ultrapeer="False")

    assert answer.line == OK
    assert answer.header("x-dynamic-querying") == "0.1"
    assert int(answer.header("x-degree")) >= MIN_DEGREE


@pytest.mark.parametrize("max_links", [1, 5])
def test_accepts_ultrapeers_up_to_max_links(max_links: int) -> None:
    servent = OneUltrapeer(max_links=max_links, degree=1)
    claimed = int(servent.answer(99, x_ultrapeer="False").header("x-degree"))

    answers = [servent.answer(i, x_ultrapeer="True") for i in range(1, claimed + 2)]

    assert [one.line for one in answers[:-1]] == [OK] * max_links
    assert answers[-1].line.startswith("GNUTELLA/0.6 503")


def test_leaf_advertises_its_true_degree_and_no_dynamic_querying() -> None:
    servent = OneUltrapeer(role="leaf", ultrapeers_per_leaf=3)
    servent.node.bootstrap([stream(1)])
    servent.open(stream(1))

    (offer,) = servent.taken(stream(1))

    assert offer.line == OFFER
    assert offer.header("x-dynamic-querying", "none") == "none"
    assert offer.header("x-degree") == "3"


def test_ultrapeer_that_answers_as_a_leaf_is_not_redialed() -> None:
    servent, was_one = OneUltrapeer(upkeep_s=10.0), ("127.9.2.1", 6346)
    servent.node.bootstrap([was_one])
    servent.open(was_one)

    servent.greet(was_one, OK, x_ultrapeer="False")  # as gtk-gnutella does

    assert servent.lines(was_one)[-1].startswith("GNUTELLA/0.6 503")
    servent.disconnect(was_one)
    servent.ctx.advance(60)
    assert servent.ctx.dialed == [was_one]


def test_x_try_ultrapeers_is_omitted_when_none_are_known() -> None:
    answer = OneUltrapeer().answer(1, x_ultrapeer="False")

    assert answer.header("x-try-ultrapeers", "none") == "none"


def test_only_listening_addresses_are_advertised() -> None:
    servent = OneUltrapeer()
    servent.link(1, x_ultrapeer="True")  # does not say where it listens
    assert servent.answer(2).header("x-try-ultrapeers", "none") == "none"
    servent.link(3, x_ultrapeer="True", listen_ip="127.9.1.3:6346")

    assert servent.answer(4).header("x-try-ultrapeers") == "127.9.1.3:6346"
    assert servent.answer(5, crawler="0.1").header("peers") == "127.9.1.3:6346"


def take_queries(servent: OneUltrapeer, ultrapeers: list[Any]) -> list[m.Query]:
    """Take the queries that were sent to the given ultrapeers."""
    return [one for where in ultrapeers for one in servent.taken(where, m.Query)]


def test_query_from_third_party_leaf_uses_dynamic_querying() -> None:
    servent = OneUltrapeer()
    ultrapeers = [servent.link(i, x_ultrapeer="True") for i in range(1, 7)]
    leaf = servent.link(9, x_ultrapeer="False")

    servent.deliver(leaf, m.Query(guid=guid(1), ttl=1, text="small", ext=URN))

    probes = take_queries(servent, ultrapeers)
    assert [one.ttl for one in probes] == [1, 1]
    assert {one.ext for one in probes} == {URN}  # third-party extensions are kept
    servent.ctx.advance(0.6)
    assert len(take_queries(servent, ultrapeers)) == 1
    results = tuple(m.Result(i, 3, "small") for i in range(50))
    found = {"address": ("127.9.3.1", 6346), "results": results, "servent": guid(99)}
    servent.deliver(ultrapeers[0], m.QueryHit(guid=guid(1), ttl=3, **found))
    servent.ctx.advance(10)
    assert take_queries(servent, ultrapeers) == []
    assert len(servent.taken(leaf, m.QueryHit)) == 1


def test_plain_query_from_p2pkit_leaf_is_flooded() -> None:
    servent = OneUltrapeer()
    ultrapeers = [servent.link(i, x_ultrapeer="True") for i in range(1, 7)]
    leaf = servent.link(9, x_ultrapeer="False", user_agent="p2pkit")

    servent.deliver(leaf, m.Query(guid=guid(1), ttl=4, text="small"))

    assert [one.ttl for one in take_queries(servent, ultrapeers)] == [3] * 6
