"""``watch(Edited, original=Original)``: the first difference, and both outcomes."""

import inspect
import re
import threading

import pytest

from p2pkit import Cluster
from p2pkit.core import LocalProtocolError
from p2pkit.protocols import Kademlia
from p2pkit.textbook import flooding, rumor
from p2pkit.textbook.flooding import Flooding
from p2pkit.view.code import comparison
from p2pkit.view.code.clusters import cluster_like
from p2pkit.view.code.tracer import Limits
from tests.view.code.cells import (
    ECHO,
    code_view,
    edited,
    edited_flooding,
    run_cells,
    run_in,
    small,
    steps_of,
)

DROPS = "if query.id in self.came_from:"
APPENDS = "self.heard.append(message.text)"


@pytest.fixture
def greeted():
    """A cluster of the original class, with the call that both classes repeat."""
    with small(run_cells(ECHO).Echo) as cluster:
        cluster[0].greet("hi")
        yield cluster


def compared(cluster, old, new):
    return repr(code_view(edited(ECHO, old, new).Echo, original=cluster))


@pytest.mark.slow
def test_opens_at_the_first_duplicate_of_a_flood_without_threads(monkeypatch):
    monkeypatch.delattr(threading.Thread, "start")

    view = code_view(edited_flooding(DROPS, "if False:"), original=Flooding, seed=7)

    _, index = view._code.story["opens"]
    old, new = (steps_of(view, side) for side in (0, 1))
    assert [one[:2] for one in old[:index]] == [one[:2] for one in new[:index]]
    assert old[index][1] == ["sends nothing, changes no attribute"]
    assert any(one.startswith("came_from[") and "→" in one for one in new[index][1])
    assert (len(old[index][2]), len(new[index][2])) == (7, 13)
    assert f"- {DROPS}\n+ if False:" in repr(view)
    assert "search returns no results instead of 1 result" in repr(view)


@pytest.mark.parametrize(
    ("old", "new", "why"),
    [
        (APPENDS, f"# kept\n        {APPENDS}", "only comments or the layout differ"),
        (APPENDS, "self.heard += [message.text]", "ran, with the same effects"),
        (APPENDS, f"{APPENDS}\n        unused = 1", "ran, with the same effects"),
        (APPENDS, APPENDS, "their methods have the same source"),
    ],
)
def test_other_lines_with_the_same_effects_are_no_difference(greeted, old, new, why):
    headline = compared(greeted, old, new).splitlines()[0]

    assert headline.startswith("No difference in this run")
    assert why in headline
    assert headline.endswith("Tried on 3 nodes for 1.52 s: greet.")


@pytest.mark.slow
def test_runs_with_the_edited_default_of_a_setting():
    kind = edited(inspect.getsource(rumor), "k: int = 2", "k: int = 1").Rumor

    text = repr(code_view(kind, original=rumor.Rumor))

    assert text.startswith("The runs first differ")
    assert "- k = 2\n+ k = 1" in text


def test_a_replay_keeps_a_setting_that_is_named_like_an_option():
    options = {"carrier": "virtual", "protocol_timeout_s": 7, "cluster_timeout_s": 99}

    with (
        Cluster(Kademlia, 3, **options) as model,
        cluster_like(model, Kademlia, 1) as replay,
    ):
        assert replay.config.timeout_s == 7
        assert replay.journal.arguments["timeout_s"] == 99


def test_the_cost_of_a_rumor_has_the_time_that_it_took_to_spread():
    kind = edited(inspect.getsource(rumor), "k: int = 2", "k: int = 1").Rumor

    with small(rumor.Rumor, 8) as cluster:
        cluster[0].publish(b"news")
        cluster.advance(5)
        answer = code_view(kind, original=cluster)._code.story["answer"]

    for panel in answer["panels"]:
        took = panel["cost"].rpartition(", ")[2].replace("\N{NO-BREAK SPACE}", " ")
        assert f"took {took} to spread" in panel["sentence"]


def test_the_row_of_messages_adds_up_to_the_whole_run():
    with small(Flooding) as cluster:
        cluster[0].search("x", ttl=3)
        sent = sum(tally.messages for tally in cluster.counters.sent.values())
        view = code_view(edited_flooding(DROPS, "if False:"), original=cluster)

    row = re.search(r"(?m)^messages: (.*) \|", repr(view))[1]
    assert "while joining" in row
    assert sum(map(int, re.findall(r"\d+", row))) == sent


def test_says_that_a_call_overrides_an_edited_default():
    kind = edited_flooding("ttl: int = 7", "ttl: int = 1")

    with small(Flooding) as cluster:
        cluster[0].search("x", ttl=3)
        text = repr(code_view(kind, original=cluster))

    assert "it calls search with ttl = 3, so the edited default is unused" in text


def test_says_that_an_edited_line_did_not_run():
    kind = edited_flooding("self.files[name] = data", "self.files[name] = name")
    with small(Flooding) as cluster:
        cluster[0].search("x")

        assert "the edited lines did not run" in repr(code_view(kind, original=cluster))


@pytest.mark.parametrize(
    ("old", "new", "step", "shown"),
    [
        ("upper()", "title()", 2, "returns 'HI' | returns 'Hi'"),
        ("sleep(1.5)", "sleep(2)", 3, "sets a timer for 2 s"),
        ("Ping(text))", "Ping(text), 9.0)", 1, "waits up to 9 s for a reply"),
        ("return self._last", "return 5", 4, "greet returns 5"),
        (APPENDS, "1 / 0", 2, "crashes: ZeroDivisionError"),
    ],
)
def test_finds_each_kind_of_difference(greeted, old, new, step, shown):
    text = compared(greeted, old, new)

    assert text.startswith(f"The runs first differ in step {step} of the operation.")
    assert shown in text


def test_shows_the_operation_after_a_difference_in_joining(greeted):
    view = code_view(edited(ECHO, "heard = []", "heard = [0]").Echo, original=greeted)

    assert repr(view).startswith("The runs differ already while joining")
    assert "heard gains ['hi']" in steps_of(view, 1)[1][1]


@pytest.mark.parametrize(
    ("old", "new", "shown"),
    [
        (APPENDS, "while True: pass", "receive seems to loop forever"),
        ("self._last = None", "while True: pass", "__init__ seems to loop forever"),
        ("self._last = None", "1 / 0", "ZeroDivisionError"),
        (
            "await self.sleep(1.5)",
            "while True:\n            try: len(text)\n            except: pass",
            "greet seems to loop forever",
        ),
        (
            APPENDS,
            "while True:\n            n = 20\n            while n:\n"
            "                n -= 1",
            ": while True:",
        ),
        ("await self.sleep(1.5)", "while True: await self.sleep(0)", "more than 100"),
    ],
)
def test_stops_an_edit_that_fails_or_never_ends(greeted, monkeypatch, old, new, shown):
    monkeypatch.setattr(comparison, "LIMITS", Limits(lines_per_step=1000, inputs=100))
    monkeypatch.setattr(comparison, "MIN_INPUTS", 100)

    assert shown in compared(greeted, old, new)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("old", "new", "edit"),
    [
        (DROPS, "if False:", f"- {DROPS}\n+ if False:"),
        ("return bool(wanted) and", "return not wanted and", "+ return not wanted"),
        (r"[^\W_]+", "x", "returns no results"),
    ],
)
def test_compares_a_cell_with_itself_before_an_edit(old, new, edit):
    cell = inspect.getsource(flooding) + "runs.append(1)\n"
    cells = cell, "Original = Flooding", cell.replace(old, new)
    notebook = run_cells("runs = []", *cells)

    text = repr(code_view(notebook.Flooding, original=notebook.Original))

    assert text.startswith("The runs first differ")
    assert edit in text
    assert 'search("birch") != []: holds | FAILS' in text
    assert notebook.runs == [1, 1]


def test_compares_with_a_cluster_whose_cell_has_been_run_again():
    notebook = run_cells(ECHO)
    with small(notebook.Echo) as cluster:
        cluster[0].greet("hi")
        run_in(notebook, ECHO.replace("upper", "title"))

        text = repr(code_view(notebook.Echo, original=cluster))

        assert "returns 'HI' | returns 'Hi'" in text
        with pytest.raises(LocalProtocolError, match="defined its message Ping again"):
            code_view(cluster)


def test_refuses_an_original_whose_cell_of_helpers_has_been_run_again():
    helpers, rest = ECHO.split("class Echo")
    cell = f"class Echo{rest}"
    newer = helpers.replace("upper", "title")
    notebook = run_cells(helpers, cell, "Original = Echo", newer, cell)

    with pytest.raises(LocalProtocolError, match="defined its message Ping again"):
        code_view(notebook.Echo, original=notebook.Original)


def compared_with_older_cell(before, text, old="", new="", after=""):
    """Compare a cell with its edit; the class returns `text`, and `before` is above."""
    cell = ECHO.replace("class Echo", f"{before}\nclass Echo")
    cell = cell.replace("return self._last", f"return {text}")
    notebook = run_cells(cell, "Original = Echo", cell.replace(old, new), after)
    with small(notebook.Echo) as cluster:
        cluster[0].greet("hi")
        return repr(code_view(cluster, original=notebook.Original))


@pytest.mark.parametrize(
    ("before", "text"),
    [
        ("limit = 41", "limit"),
        ("BASE = 41\nLIMIT = max(BASE, 0)", "LIMIT"),
        ("limit = lambda: 41", "limit()"),
    ],
)
def test_compares_the_constants_of_an_older_cell(before, text):
    assert "returns 41 | returns 42" in compared_with_older_cell(
        before, text, "41", "42"
    )


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ("import random\nX = random.random()", ""),
        ("X = [1]\nX.append(2)", ""),
        ("X = 1\nX += 1", ""),
        ("X = {}", "X[1] = 2"),
    ],
)
def test_an_unedited_cell_does_not_differ_by_a_computed_value(before, after):
    text = compared_with_older_cell(before, "X", after=after)

    assert text.startswith("No difference")
    assert "Both runs use the notebook's current X," in text


def test_fields_of_an_older_message_keep_their_types():
    before = (
        "import enum\n"
        "Mood = enum.Enum('Mood', 'CALM')\n"
        "class Pong(Reply, frozen=True):\n"
        "    text: str\n"
        "    mood: Mood = Mood.CALM"
    )

    text = compared_with_older_cell(before, "reply.mood is Mood.CALM")

    assert text.startswith("No difference")
    assert "returns True" in text


@pytest.mark.parametrize("place", ["", "class Logs:\n    "])
def test_repeats_no_side_effect_of_an_older_cell(tmp_path, place):
    path = tmp_path / "results.txt"
    before = f"import pathlib\n{place}SIZE = pathlib.Path({str(path)!r}).write_text('')"
    after = f"pathlib.Path({str(path)!r}).write_text('kept')"

    compared_with_older_cell(before, "Logs.SIZE" if place else "SIZE", after=after)

    assert path.read_text() == "kept"


def test_says_that_an_edited_cell_of_helpers_is_in_both_runs():
    notebook = run_cells(ECHO, "Original = Echo", "def loud(text): return text")

    text = repr(code_view(notebook.Echo, original=notebook.Original))

    assert "current loud, so an edit there is not compared" in text


def test_sees_a_change_in_a_slot():
    cell = ECHO.replace("    codec =", "    __slots__ = ('heard',)\n    codec =")
    with small(run_cells(cell).Echo) as cluster:
        cluster[0].greet("hi")
        view = code_view(edited(cell, APPENDS, "pass").Echo, original=cluster)

        assert "heard: [] → ['hi']" in repr(view)
        assert cluster[1].inspect() == {"heard": ["hi"]}


def test_says_how_to_choose_a_call_if_it_knows_no_arguments():
    text = repr(code_view(run_cells(ECHO).Echo))

    assert "No method was called" in text
    assert "pass a cluster" in text


def test_shows_only_the_changed_line_of_an_overriding_method():
    override = (
        "class Edited(Echo):\n"
        "    def receive(self, sender, message: Ping) -> Pong:\n"
        "        'Answer softly.'\n"
        f"        {APPENDS}\n"
        "        return Pong(message.text)\n"
    )
    notebook = run_cells(ECHO, override)
    with small(notebook.Edited) as cluster:
        cluster[0].greet("hi")
        view = code_view(cluster, original=notebook.Echo)

    assert view._code.story["edit"] == [
        ["-", "return Pong(loud(message.text))"],
        ["+", "return Pong(message.text)"],
    ]


def test_a_still_has_the_answer_and_both_pictures_before_the_lines():
    view = code_view(edited_flooding("ttl: int = 7", "ttl: int = 1"), original=Flooding)

    shown, folded = view.still()._repr_html_().split("<details>")

    assert "reaches 2 nodes instead of 22" in shown
    assert shown.count("<img") == 2
    assert "Edited</b>: 2 messages" in shown
    assert "cluster.kill(12)" in shown
    assert "self._on_query(None, query)" in folded


def test_a_warm_cache_is_no_difference():
    cell = ECHO.replace("def loud", "import functools\n@functools.cache\ndef loud")
    with small(run_cells(cell).Echo) as cluster:
        cluster[0].greet("hi")
        view = code_view(edited(cell, APPENDS, "pass").Echo, original=cluster)

    story = view._code.story
    _, step = story["chapters"][-1]["steps"][1]
    rows = story["sides"][1]["rows"]
    assert [rows[row][1].strip() for row in step["only"]] == ["pass"]
