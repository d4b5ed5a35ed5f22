"""Each remedy of the line "Not counted" gives a full count when it is followed."""

import pytest

from p2pkit import measure_cost
from p2pkit.core import (
    Heard,
    Message,
    MsgpackCodec,
    Protocol,
    as_queue_worker,
    current_cause,
    working_for,
)
from p2pkit.protocols import Gnutella
from tests.calls.summaries import final_report, watched


class News(Message, frozen=True):
    text: str


class Gossip(Protocol):
    codec = MsgpackCodec(News)
    text = ""
    rounds_left = sent = 0

    def __init__(self, ctx, config):
        super().__init__(ctx, config)
        self._schedule()

    def publish(self, text):
        self._learn(None, text)
        self._push()

    def count(self):
        return self.sent

    def receive(self, sender, news):
        if not self.text:
            self._learn(sender, news.text)

    def _learn(self, sender, text):
        self.text = text
        self.rounds_left = 3
        self._cause = current_cause(self.ctx)

    def _schedule(self):
        return self.ctx.after(0.3, self._round)

    def _round(self):
        if self.rounds_left:
            self._push()
        self._schedule()

    def _push(self):
        self.rounds_left -= 1
        self.sent += 1
        self.ctx.send(self.ctx.rng.choice(self.contacts), News(self.text))


class WithEvent(Gossip):
    def _learn(self, sender, text):
        super()._learn(sender, text)
        self.ctx.emit(Heard(text, sender))


class WithCauses(Gossip):
    def _schedule(self):
        timer = super()._schedule()
        return as_queue_worker(timer, lambda: [self._cause] if self.rounds_left else [])

    def _push(self):
        with working_for(self.ctx, self._cause):
            super()._push()


def spread(kind):
    with watched(kind, 6) as cluster:
        cluster[0].publish("news")
        summary = final_report(cluster).summary
        cluster.advance(10)
        return summary, sum(node.count() for node in cluster)


def test_the_cost_names_both_remedies_and_the_headline_none():
    summary, sent = spread(Gossip)
    with watched(Gossip, 6) as cluster, measure_cost(cluster) as cost:
        cluster[0].publish("news")

    assert len(summary.messages) < sent
    assert "Not counted" in summary.sentence
    assert "working_for" not in " ".join([summary.sentence, *summary.notes])
    assert "emit a Heard event" in " ".join(cost.notes)
    assert "both working_for and as_queue_worker" in " ".join(cost.notes)


@pytest.mark.parametrize("kind", [WithEvent, WithCauses])
def test_a_remedy_counts_every_message(kind):
    summary, sent = spread(kind)

    assert (len(summary.messages), summary.notes) == (sent, [])


@pytest.mark.slow
def test_a_built_in_timer_gets_no_advice():
    with watched(Gnutella, 12) as cluster:
        cluster.kill(1)
        cluster[3].search("song")
        note = final_report(cluster).summary.uncounted

    assert note.startswith("Not counted: messages of the protocol's periodic rounds")
    assert note.endswith("seen meanwhile).")
