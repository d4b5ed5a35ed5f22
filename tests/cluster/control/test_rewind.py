"""Rewinding, dropping messages, per-link faults, and exporting a run as Python."""

import gc
import itertools
import random
import weakref

import pytest

from p2pkit import Cluster, faults
from p2pkit.cluster.control import journal
from p2pkit.cluster.control.in_flight import in_flight
from p2pkit.core import ClusterError, P2PError
from p2pkit.faults.link import INITIAL_RTO_S
from p2pkit.protocols import HyParView, Kademlia
from p2pkit.scenes.as_python import as_python
from p2pkit.scenes.director import director
from tests.cluster.replays import run_cell, state


def make(kind=Kademlia, **options):
    cluster = Cluster(kind, 8, carrier="virtual", seed=7, progress="none", **options)
    cluster.wait_ready().advance(1)
    return cluster


def random_action(cluster, rng, handles):
    """Perform a random action on the cluster, ignoring expected errors."""
    a, b = rng.sample(range(len(cluster)), 2)
    model = faults.Churn(
        session=faults.Memoryless(mean_s=3), downtime=faults.Always(mean_s=1)
    )
    choices = [
        lambda: cluster.kill(a),
        lambda: cluster.restart(iter([a])),
        lambda: cluster.add(),
        lambda: cluster[a].put(b"%d" % b),
        lambda: cluster[a].lookup(cluster[b].id, timeout_s=0.015),
        lambda: cluster.begin(a, "lookup", cluster[b].id),
        lambda: cluster.step(2),
        lambda: cluster.advance(0),
        lambda: cluster.drop(*[*in_flight(cluster.run), (a, b)][0][:2]),
        lambda: cluster.link(loss=0.2, latency=faults.Uniform(0.01, 0.05)),
        lambda: handles.append(cluster.partition([[a], range(a + 1, 8)])),
        lambda: handles.append(cluster.slow_link(a, b, 0.3)),
        lambda: handles and handles.pop().remove(),
        lambda: cluster.at(0.5, "pause", a, lasts_s=1.0),
        lambda: cluster.churn(model, [a]).__enter__(),
        lambda: director(cluster).begin("put", a, {"value": 'it\'s "x"\n'}),
        lambda: director(cluster).start(),
        lambda: director(cluster).pause(),
    ]
    try:
        rng.choice(choices)()
    except P2PError, IndexError:
        return


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(6))
def test_rewind_restores_any_state_and_exported_code_reproduces_it(seed):
    rng, handles, moments = random.Random(seed), [], []
    with make() as cluster:
        for _ in range(8):
            for _ in range(4):
                random_action(cluster, rng, handles)
            cluster.advance(rng.uniform(0.001, 0.3))
            moments.append((cluster.now(), state(cluster)))

        for at_s, expected in moments[::-3]:
            cluster.rewind(at_s)
            assert state(cluster) == expected

        for _ in range(12):  # a second branch, reusing handles from the first
            random_action(cluster, rng, handles)
        with run_cell(as_python(cluster, 0, 0.0)) as again:
            assert state(again) == state(cluster)


def test_handles_from_before_a_rewind_act_on_the_new_run():
    with make() as cluster:
        node, cut = cluster[3], cluster.cut_link(0, 1)
        cluster.advance(1)
        at_s = cluster.now()
        cut.remove()
        node.kill()
        (added,) = cluster.add()

        cluster.rewind(at_s)

        assert (node.state, added.state, len(cluster)) == ("alive", "dead", 8)
        assert len(cluster.run.rules) == 1
        cut.remove()
        assert cluster.run.rules == ()


def test_rewind_into_a_call_leaves_it_in_progress():
    with make() as cluster:
        began_s = cluster.now()
        key = cluster[0].put(b"hello")

        cluster.rewind(began_s + 0.005)

        assert {one.source for one in in_flight(cluster.run)} == {"n00"}
        cluster.advance(1)
        assert cluster[5].get(key) == b"hello"


class Nondeterministic(Kademlia):
    """A nondeterministic protocol: it keeps state outside its Context."""

    moods = itertools.count(1)

    def wander(self):
        return self.lookup(next(self.moods))


def test_failed_rewind_leaves_the_run_unchanged():
    with make(Nondeterministic) as cluster:
        cluster[0].wander()
        cluster.advance(1)
        before = state(cluster)

        with pytest.raises(ClusterError, match="differs from this run"):
            cluster.rewind(cluster.now() - 0.5)
        with pytest.raises(ClusterError, match=r"only at .* use advance"):
            cluster.rewind(cluster.now() + 1)
        with pytest.raises(ClusterError, match="were joining"):
            cluster.rewind(0)
        cluster.run.set_clock_rate(cluster.run.records[0], 1.0)
        with pytest.raises(ClusterError, match=r"changed through cluster\.run"):
            cluster.rewind(cluster.now())

        assert state(cluster) == before


def test_truncated_journal_exports_code_that_continues_the_cluster(monkeypatch):
    monkeypatch.setattr(journal, "MAX_BYTES", 10_000)
    with make() as cluster, make() as other:
        for one, number in itertools.product((cluster, other), range(20)):
            one[0].lookup(number)
        since, since_s = cluster.journal.count, cluster.now()
        cluster.kill(2)
        cluster.advance(0.5)

        cell = as_python(cluster, since, since_s)

        assert len(cluster.journal.entries) < 10
        assert cell.startswith("# This cell is not the whole run")
        assert state(run_cell(cell, cluster=other)) == state(cluster)
        with pytest.raises(ClusterError, match="keeps only the latest"):
            cluster.rewind(since_s)


def test_unreferenced_cluster_is_closed_even_after_a_rewind():
    cluster = make()
    cluster.rewind(cluster.now())
    watching, alive = cluster.run.watching, weakref.ref(cluster)

    del cluster
    gc.collect()

    assert alive() is None
    assert watching.is_closed


def test_a_dropped_datagram_never_arrives():
    with make() as cluster:
        cluster.begin(0, "lookup", 5)
        lost, *others = in_flight(cluster.run)
        received = cluster[lost.target].counters.received["FindNode"].messages

        cluster.drop(lost.source, lost.target)

        assert in_flight(cluster.run) == others
        cluster.advance(0.015)
        assert cluster[lost.target].counters.received["FindNode"].messages == received
        assert cluster[0].counters.dropped == {"dropped by hand": 1}
        with pytest.raises(ClusterError, match="0 are in flight"):
            cluster.drop(6, 7)


def test_a_message_dropped_on_a_stream_is_retransmitted_in_order():
    with make(HyParView) as cluster:
        cluster.advance(0.5)
        cluster[0].broadcast(b"one")
        cluster[0].broadcast(b"two")
        first = next(one for one in in_flight(cluster.run) if b"one" in one.data)

        cluster.drop(first.source, first.target)

        late = [one for one in in_flight(cluster.run) if one[:2] == first[:2]]
        assert [b"one" in one.data for one in late] == [True, False]
        assert {one.arrives_s for one in late} == {first.arrives_s + INITIAL_RTO_S}


def test_a_cut_or_slow_link_leaves_the_other_links_alone():
    with make(k=8) as cluster:
        cluster.begin(0, "lookup", 5)
        cut, slow, usual = (one.target for one in in_flight(cluster.run))
        cluster.advance(1)
        cluster.cut_link(cut, 0)
        cluster.slow_link(slow, "n00", 0.25)

        cluster.begin(0, "lookup", 5)

        took_s = {x.target: x.arrives_s - cluster.now() for x in in_flight(cluster.run)}
        assert took_s == pytest.approx({slow: 0.25, usual: 0.01})
