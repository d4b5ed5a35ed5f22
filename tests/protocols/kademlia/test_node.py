"""One Kademlia node's operations: join, ping, lookup and stop."""

import pytest

from p2pkit.core import (
    Finished,
    Joined,
    LocalProtocolError,
    P2PError,
    PeerUnreachable,
    RemoteProtocolError,
)
from p2pkit.protocols.kademlia import messages as m
from tests.protocols.kademlia.one_node import OWN, OneNode, peer, peers


@pytest.fixture
def one(recorders):
    return OneNode(recorders)


def finished_events(one, verb):
    """Return the `Finished` events of the given operation."""
    events = [event for event in one.ctx.events if isinstance(event, Finished)]
    return [event for event in events if event.verb == verb]


def test_first_node_joins_immediately_without_peers(one):
    operation = one.node.bootstrap([])

    assert operation.result == 0
    assert one.ctx.events == [Joined(0), operation.event()]


def test_join_looks_up_own_id_and_returns_the_routing_table_size(one):
    operation = one.node.bootstrap([peer(5).address])
    to, query = one.ctx.take(m.FindNode)
    assert (to, query.target) == (peer(5).address, OWN)

    while not operation.done:
        one.reply(peer(5), query, nodes=())
        _, query = one.ctx.take(m.FindNode) if one.ctx.sent else (None, query)

    assert (operation.result, one.known()) == (1, [5])
    assert Joined(1) in one.ctx.events


# Pitfall: "which address do I join through? Nothing connects."
def test_failed_join_lists_the_addresses_tried(one):
    operation = one.node.bootstrap([("127.0.0.8", 1), ("127.0.0.9", 2)])

    one.time_out_requests()

    with pytest.raises(PeerUnreachable, match=r"127\.0\.0\.8:1, 127\.0\.0\.9:2: check"):
        _ = operation.result
    assert [event.ok for event in finished_events(one, "bootstrap")] == [False]


# Pitfall: a node that joins through itself finds itself.
def test_own_address_is_ignored_as_a_bootstrap_peer(one):
    operation = one.node.bootstrap([one.ctx.me.address])

    assert (operation.result, one.known()) == (0, [])


def test_cannot_join_through_a_peer_with_our_own_id(one):
    operation = one.node.bootstrap([peer(5).address])
    _, query = one.ctx.take(m.FindNode)

    one.hear(peer(5).address, m.Reply(query.tid, OWN, nodes=()))

    with pytest.raises(PeerUnreachable):
        _ = operation.result
    assert one.known() == []


def test_ping_returns_the_responders_id(one):
    operation = one.node.ping(peer(5).address)
    _, query = one.ctx.take(m.Ping)

    one.reply(peer(5), query)

    assert operation.result == 5
    assert [event.ok for event in finished_events(one, "ping")] == [True]


def test_unanswered_ping_fails_with_the_address(one):
    operation = one.node.ping(("127.0.0.8", 1))

    one.time_out_requests()

    with pytest.raises(PeerUnreachable, match=r"127\.0\.0\.8:1 does not answer"):
        _ = operation.result


def test_lookup_returns_responders_closest_first(one):
    one.add_contacts(*peers([4, 1]))
    operation = one.node.lookup(0)
    queries = [query for _, query in one.ctx.take_all(m.FindNode)]

    one.reply(peers([4, 1])[1], queries[0], nodes=tuple(peers([4, 1])))
    one.reply(peers([4, 1])[0], queries[1], nodes=())

    assert [contact.id for contact in operation.result] == [1, 4]
    assert [step.peer for step in operation.steps] == [1, 4]
    assert finished_events(one, "lookup") == [operation.event()]


# Pitfall: max() raises when the routing table is empty or all its contacts are dead.
def test_lookup_with_empty_table_returns_nothing(one):
    assert one.node.lookup(0).result == []


def test_with_all_peers_dead_lookup_and_put_fail(one):
    one.add_contacts(*peers(range(1, 5)))

    found, put = one.node.lookup(0), one.node.put(b"a")
    one.ctx.advance(6)  # the fourth is asked when the first three are late
    one.ctx.take_all()

    assert isinstance(found.error, PeerUnreachable)
    assert isinstance(put.error, PeerUnreachable)


def test_read_only_node_cannot_store_when_all_peers_are_dead(recorders):
    one = OneNode(recorders, read_only=True)
    one.add_contacts(peer(1))

    operation = one.node.put(b"a")
    one.time_out_requests()

    with pytest.raises(P2PError, match=r"no node near .* took it"):
        _ = operation.result


def test_a_black_hole_delays_a_lookup_by_one_timeout_and_no_more(one):
    one.add_contacts(*peers([1, 2]))
    operation = one.node.lookup(0)
    for to, query in one.ctx.take_all(m.FindNode):
        if to == peers([1, 2])[1].address:
            one.reply(peers([1, 2])[1], query, nodes=())

    one.ctx.advance(4.9)
    before = operation.done
    one.ctx.advance(0.2)
    [(_, ping)] = [sent for sent in one.ctx.take_all() if isinstance(sent[1], m.Ping)]
    one.reply(peer(2), ping)  # so it was not our own connection that failed

    assert (before, operation.done) == (False, True)
    assert [contact.id for contact in operation.result] == [2]


def test_get_rejects_invalid_item_and_continues_the_lookup(one):
    one.add_contacts(*peers([1, 2]))
    operation = one.node.get(0)
    queries = dict(one.ctx.take_all(m.Get))
    liar, honest = peers([1, 2])

    with pytest.raises(RemoteProtocolError, match="does not match its key"):
        one.reply(liar, queries[liar.address], nodes=(), item=m.Item(b"1:x"))
    one.reply(honest, queries[honest.address], nodes=())

    assert operation.result is None
    assert [s.outcome for s in operation.steps] == ["failed", "answered"]


def test_operations_are_numbered_from_one(one):
    one.node.bootstrap([])
    one.node.lookup(0)

    numbers = [e.operation for e in one.ctx.events if isinstance(e, Finished)]
    assert numbers == [1, 2]


# Pitfall: a refresh throttled by a time that is never written.
def test_a_full_bucket_is_refreshed_when_idle_and_not_again_soon_after(one):
    far = range(OWN)
    one.add_contacts(*peers(range(1, 9)), peer(OWN + 1))
    one.ctx.advance(1000)
    walks = []

    for _ in range(2):
        one.node.spawn(one.node.maintenance.refresh_buckets(near=False))
        walks.append(any(q.target in far for _, q in one.ctx.take_all(m.FindNode)))
    one.ctx.take_all()

    assert walks == [True, False]


def test_neighbors_lists_routing_table_contacts_farthest_first(one):
    one.add_contacts(peer(OWN + 1), *peers(range(1, 9)), peer(OWN + 2))

    edges = list(one.node.neighbors())

    assert {edge.kind for edge in edges} == {"bucket"}
    assert [edge.to.id for edge in edges] == [*range(1, 9), OWN + 1, OWN + 2]


def test_inspect_shows_buckets_that_cover_the_id_space(one):
    one.add_contacts(*peers(range(1, 9)), peer(OWN + 1))
    one.node.peers.on_response(peer(20))

    shown = one.node.inspect()

    assert [(b["low"], b["high"]) for b in shown["buckets"]] == [
        (0, OWN), (OWN, 1 << 160),
    ]  # fmt: skip
    assert shown["buckets"][0]["contacts"] == list(range(1, 9))
    assert shown["buckets"][0]["replacements"] == [20]
    assert (shown["k"], shown["id_bits"], shown["items"]) == (8, 160, [])


def test_after_stop_no_timer_is_left(one):
    one.node.bootstrap([])
    one.add_contacts(peer(1))
    one.node.lookup(0)
    one.ctx.take_all()

    one.node.stop()

    assert one.ctx.timers == 0
    one.ctx.advance(10_000)


def test_running_node_can_bootstrap_again(one):
    one.node.bootstrap([])

    operation = one.node.bootstrap([peer(5).address])
    one.time_out_requests()

    assert operation.done


def test_querying_itself_does_not_add_node_to_its_own_table(one):
    one.node.sample_infohashes(one.ctx.me)
    for _ in range(2):
        if one.ctx.sent:
            to, message = one.ctx.take()
            one.hear(to, message)
    one.ctx.take_all()

    assert one.known() == []


@pytest.mark.parametrize("verb", ["lookup", "get", "announce", "get_peers"])
def test_key_over_160_bits_raises_local_error(one, verb):
    one.add_contacts(peer(1))

    with pytest.raises(LocalProtocolError, match="160 bits"):
        getattr(one.node, verb)(1 << 160)


@pytest.mark.parametrize("port", [-1, 65_536])
def test_out_of_range_port_raises_local_error(one, port):
    with pytest.raises(LocalProtocolError, match="port"):
        one.node.announce(5, port)


@pytest.mark.parametrize("key", ["abc", "zz" * 20, b"short", 1 << 160, -1])
def test_lookup_rejects_malformed_key(one, key):
    one.node.bootstrap([])

    with pytest.raises(LocalProtocolError, match="a key has 160 bits"):
        one.node.lookup(key)


def test_put_fails_after_the_maximum_sequence_number(one):
    one.node.bootstrap([])
    secret = bytes(32)
    one.node.put_mutable(secret, b"last", seq=(1 << 63) - 1)

    operation = one.node.put_mutable(secret, b"one more")

    assert isinstance(operation.error, LocalProtocolError)


def request_sample(one, answer):
    """Request a sample; return the operation after `answer`, or a timeout if None."""
    operation = one.node.sample_infohashes(peer(5))
    _, query = one.ctx.take(m.SampleInfohashes)
    if answer is None:
        one.time_out_requests()
    else:
        one.hear(peer(5).address, answer(query.tid))
    return operation


@pytest.mark.parametrize(
    ("answer", "why"),
    [
        (lambda tid: m.Error(tid, 204, "Method Unknown"), "does not know BEP 51"),
        # How libtorrent and similar clients answer any unknown query.
        (lambda tid: m.Reply(tid, 5, nodes=(peer(6),)), "does not know BEP 51"),
        (lambda tid: m.Error(tid, 202, "busy"), "refuses: busy"),
        (None, "does not answer"),
    ],
)
def test_missing_sample_raises_instead_of_returning_empty(one, answer, why):
    operation = request_sample(one, answer)

    with pytest.raises(PeerUnreachable, match=why):
        _ = operation.result


def test_empty_sample_returns_empty_list(one):
    operation = request_sample(
        one, lambda tid: m.Reply(tid, 5, sample=m.Sample(60, 0, ()))
    )

    assert operation.result == []
