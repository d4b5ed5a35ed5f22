"""``watch(..., code=True)``: the lines that each message, timer and call ran."""

import importlib
import sys
from collections import OrderedDict
from dataclasses import dataclass
from types import SimpleNamespace

import numpy as np
import pytest

from p2pkit import Cluster
from p2pkit.core import LocalProtocolError, Protocol
from p2pkit.core.value_text import value_text
from p2pkit.harness import Trial, converges
from p2pkit.textbook.flooding import Flooding
from p2pkit.view.code import tracer
from p2pkit.view.code.state import attributes_of, changes_between
from tests.harness.exhaustive.planted import LastArrivalWins
from tests.view.code.cells import ECHO, code_view, run_cells, small, steps_of

GREETING = [
    (
        "n00.greet(text='hi') is called",
        ["sends Ping(text='hi') to n01", "changes no attribute"],
        ["peer = self.contacts[0]", "reply = await self.ask(peer, Ping(text))"],
    ),
    (
        "n01 receives Ping(text='hi') from n00",
        ["sends Pong(text='HI') to n00", "heard: [] → ['hi']"],
        [
            "self.heard.append(message.text)",
            "return Pong(loud(message.text))",
            "return text.upper()",
        ],
    ),
    (
        "n00 receives Pong(text='HI') from n01",
        ["sets a timer for 1.5 s", "_last: None → 'HI'", "sends nothing"],
        [
            "reply = await self.ask(peer, Ping(text))",
            "self._last = reply.text",
            "await self.sleep(1.5)",
        ],
    ),
    (
        "A timer fires at n00",
        ["greet returns 'HI'", "sends nothing, changes no attribute"],
        ["await self.sleep(1.5)", "return self._last"],
    ),
]


@pytest.fixture
def cluster():
    with small(run_cells(ECHO).Echo) as cluster:
        yield cluster


def test_shows_an_earlier_call_across_its_awaits(cluster):
    cluster[0].greet("hi")

    assert steps_of(code_view(cluster)) == GREETING


def test_follows_later_calls_and_changes_no_digest(cluster):
    view = code_view(cluster)
    cluster[0].greet("hi")

    assert steps_of(view)[-4:] == GREETING
    with small(cluster.protocol_class) as unwatched:
        unwatched[0].greet("hi")
        assert cluster.run.carrier.state() == unwatched.run.carrier.state()


def test_next_lets_time_pass_until_nothing_is_left(cluster):
    cluster.begin(0, "greet", "hi")
    view = code_view(cluster)
    replies = []

    for known in 2, 3, 4, 4:
        view._code.handle_message({"type": "command"}, replies.append)
        assert steps_of(view) == GREETING[:known]
    assert ["nothing" in x or "anything" in x for x in replies] == [0, 0, 0, 1]


def test_follows_a_rewind(cluster):
    cluster[0].greet("hi")
    view = code_view(cluster)

    cluster.rewind(cluster.now() - 1)
    assert steps_of(view) == GREETING[:3]
    cluster.advance(2)
    assert steps_of(view) == GREETING


def test_a_second_view_ends_the_first(cluster):
    first = code_view(cluster)
    second = code_view(cluster)
    cluster[0].greet("hi")

    assert first._code.has_ended
    assert steps_of(second)[-4:] == GREETING


def test_shows_a_class_that_was_built_in_several_cells():
    override = (
        "class Polite(Echo):\n"
        "    def receive(self, sender, message):\n"
        "        self.thanks = sender\n"
        "        return super().receive(sender, message)\n"
    )
    with small(run_cells(ECHO, override).Polite) as cluster:
        cluster[0].greet("hi")
        _, effects, lines = steps_of(code_view(cluster))[1]

    assert "thanks = n00" in effects
    assert lines[0] == "self.thanks = sender"
    assert lines[2:] == GREETING[1][2]


def test_restores_another_trace_function(cluster):
    def other(*_):
        return None

    before = sys.gettrace()
    sys.settrace(other)
    try:
        code_view(cluster)
        cluster[0].greet("hi")
        assert sys.gettrace() is other
    finally:
        sys.settrace(before)


@pytest.mark.slow
def test_records_a_bounded_number_of_steps_after_each_call():
    loop = (
        "class Ticker(Echo):\n"
        "    async def tick(self):\n"
        "        while True:\n"
        "            await self.sleep(1)\n"
    )
    with small(run_cells(ECHO, loop).Ticker) as cluster:
        cluster.begin(0, "tick")
        cluster.advance(2 * tracer.MAX_STEPS_IN_A_ROW)
        view = code_view(cluster)
        assert len(steps_of(view)) == tracer.MAX_STEPS_IN_A_ROW
        cluster[0].greet("hi")

    [chapter] = view._code.story["chapters"]
    assert chapter["steps"][tracer.MAX_STEPS_IN_A_ROW][0]["follows_gap"]


def test_shows_a_counterexample():
    trial = Trial(
        LastArrivalWins,
        {"write": lambda rng: 1},
        [converges(lambda node: node.read())],
        nodes=2,
    )
    found = trial.explore(calls=[(0, "write", 1), (1, "write", 2)], within_s=1000)

    steps = steps_of(code_view(found))

    assert [text for text, *_ in steps][:2] == found.counterexample.steps
    arrivals = [one for one in steps if "receives" in one[0]]
    assert [lines for *_, lines in arrivals] == [["self.value = message.value"]] * 2
    assert {effects[0] for _, effects, _ in arrivals} == {
        "value: 1 → 2",
        "value: 2 → 1",
    }


def test_source_and_values_stay_text(tmp_path):
    markup = "</script><b>"
    source = ECHO.replace("[0]", f"[0]  # {markup}")
    with small(run_cells(source).Echo) as cluster:
        cluster[0].greet(markup)
        view = code_view(cluster)

    assert markup in repr(view)
    assert markup not in view.still()._repr_html_()
    assert markup not in view.save(tmp_path / "run.html").read_text("utf-8")


def test_embeds_a_recording_where_a_site_asks_for_one(cluster, tmp_path, monkeypatch):
    monkeypatch.setenv("P2PKIT_RECORDINGS", str(tmp_path))
    cluster[0].greet("hi")

    shown = code_view(cluster)._repr_mimebundle_()["text/html"]

    [page] = tmp_path.iterdir()
    assert f'src="recordings/{page.name}"' in shown
    assert "return text.upper()" in page.read_text("utf-8")


def test_refuses_a_class_without_source():
    namespace = vars(run_cells(""))
    exec(ECHO, namespace)

    with pytest.raises(LocalProtocolError, match="cannot find the source of Echo"):
        code_view(namespace["Echo"])


def test_refuses_a_file_that_changed_after_its_import(tmp_path, monkeypatch):
    path = tmp_path / "echo_in_a_file.py"
    path.write_text(ECHO)
    monkeypatch.syspath_prepend(tmp_path)
    with small(importlib.import_module(path.stem).Echo) as cluster:
        cluster[0].greet("hi")
        assert steps_of(code_view(cluster)) == GREETING
        path.write_text(ECHO.replace("1.5", "2.25"))

        with pytest.raises(LocalProtocolError, match="has changed since Echo"):
            code_view(cluster)


def test_refuses_a_large_cluster():
    with (
        small(Flooding, 65) as cluster,
        pytest.raises(LocalProtocolError, match=r"65 nodes.*at most 64"),
    ):
        code_view(cluster)


@pytest.mark.sockets
@pytest.mark.slow
def test_refuses_a_cluster_on_sockets():
    with (
        Cluster(Flooding, 2, processes=1, progress="none") as cluster,
        pytest.raises(LocalProtocolError, match='carrier="virtual"'),
    ):
        code_view(cluster)


class Unreadable(list):
    def __len__(self):
        raise RuntimeError


@dataclass
class Entry:
    count: int
    owner: object = None


@pytest.mark.parametrize(
    ("old", "new", "texts"),
    [
        ({1, 2}, {2, 3}, ["x gains {3} and loses {1}"]),
        ([1], [1, 2], ["x gains [2]"]),
        ([0] * 20, [7] * 5 + [0] * 15, ["x[0 to 4]: 0 → 7"]),
        ({"a": Entry(1)}, {"a": Entry(2)}, ["x['a'].count: 1 → 2"]),
        ({"a": 1}, {"b": 1}, ["x['b'] = 1", "x['a'] is deleted"]),
        (OrderedDict(a=1, b=2), OrderedDict(b=2, a=1), ["x is reordered: ['b', 'a']"]),
        (Entry(1, print), Entry(1, print), []),
        (SimpleNamespace(a=1), SimpleNamespace(a=2), ["x.a: 1 → 2"]),
        (np.zeros(2), np.ones(2), ["x: [0, 0] → [1, 1]"]),
        (None, Unreadable(), ["x: None → <Unreadable>"]),
    ],
)
def test_names_what_changed_in_an_attribute(old, new, texts):
    node = Protocol(None)
    node.itself = [node]
    node.x = old
    before = attributes_of(node)
    node.x = new

    changes = changes_between(before, attributes_of(node))

    assert [one.text(value_text) for one in changes] == texts


def test_looks_at_a_node_do_not_displace_its_steps():
    cell = f"{ECHO}\n    def count(self):\n        return len(self.heard)\n"
    with small(run_cells(cell).Echo) as cluster:
        cluster[0].greet("hi")
        for _ in range(6):
            cluster[1].inspect()
            cluster[1].count()

        with code_view(cluster) as view:
            assert steps_of(view)[0][0] == "n00.greet(text='hi') is called"
