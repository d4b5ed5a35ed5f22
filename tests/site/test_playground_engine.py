"""The playground's Python, on CPython; test_playground.py runs it in a browser."""

import json
import subprocess
import sys
import threading
from pathlib import Path

import pytest

from docs.playground import engine
from docs.playground.catalog import CHOICES

EMPTY = CHOICES["empty"].source
HANDLER = "self.heard = message.text"
IMPORT = "from p2pkit.core import"


class Page:
    """Talks to an engine as the page does."""

    def __init__(self):
        self._texts = []
        self.engine = engine.Engine(self._texts.append)

    def post(self, kind, **fields):
        self._texts.clear()
        self.engine.handle(json.dumps({"type": kind, **fields}))
        answer = [json.loads(one) for one in self._texts]
        assert answer[-1]["type"] == "done"
        return answer

    def run(self, source, choice="empty"):
        return self.post("run", choice=choice, source=source, seed=CHOICES[choice].seed)

    def view(self, kind, **fields):
        return self.post("view", message={"type": kind, **fields})

    def command(self, name, **arguments):
        answer = self.view("command", name=name, args=arguments)
        [reply] = of(to_view(answer), "reply")
        assert reply["ok"], reply
        return answer


def of(messages, kind):
    return [one for one in messages if one["type"] == kind]


def to_view(messages):
    return [one["message"] for one in of(messages, "view")]


@pytest.fixture
def page(monkeypatch):
    def refuse(_):
        raise RuntimeError("a browser starts no thread")

    monkeypatch.setattr(threading.Thread, "start", refuse)
    page = Page()
    yield page
    page.engine.close()


def test_a_listing_opens_with_its_guide_and_then_runs_live(page):
    answer = page.run(CHOICES["gossip"].source, "gossip")

    assert of(answer, "verdict")[0]["ok"]
    assert not of(answer, "code")[0]["is_edited"]
    [hello] = to_view(page.view("hello"))
    assert hello["guide"]["slides"]
    assert len(hello["guide"]["slides"]) == len(
        engine.recorded("gossip")["guide"]["slides"]
    )

    began_s = hello["about"]["now_s"]
    assert not to_view(page.post("tick"))
    page.command("act", action="publish", node="n03")
    page.command("run", on=True, speed=4)
    shown = to_view([one for _ in range(10) for one in page.post("tick")])
    frames = [frame for one in of(shown, "frames") for frame in one["frames"]]
    assert any(frame["marks"] for frame in frames)
    assert to_view(page.view("hello"))[0]["about"]["now_s"] == pytest.approx(
        began_s + 2
    )

    [hello] = of(to_view(page.command("rewind", at_s=began_s + 0.1)), "hello")
    assert hello["about"]["now_s"] == pytest.approx(began_s + 0.1)


def test_every_suggested_edit_has_one_place_in_its_listing():
    for choice in CHOICES.values():
        assert [choice.source.count(one.old) for one in choice.edits] == [1, 1, 1]


def dht_edit(*values):
    return pytest.param(*values, marks=pytest.mark.thorough)  # joining takes seconds


@pytest.mark.parametrize(
    ("name", "index", "holds", "effect"),
    [
        dht_edit("kademlia", 0, False, "closest alive nodes hold aaf4c61d” fails"),
        dht_edit("kademlia", 1, True, "get takes"),
        dht_edit("kademlia", 2, False, "get returns nothing instead of “hello”"),
        dht_edit("chord", 0, True, "costs 10 messages instead of 8"),
        dht_edit("chord", 1, True, "put reaches 17 nodes"),
        dht_edit("chord", 2, False, "closest alive nodes hold aaf4c61d” fails"),
        ("gossip", 0, True, "reaches 10 nodes instead of 12"),
        ("gossip", 1, True, "reaches 1 node instead of 12"),
        ("gossip", 2, False, "“all nodes stop” fails"),
        ("flooding", 0, True, "returns 17 results instead of 1"),
        ("flooding", 1, True, "costs 75 messages instead of 55"),
        ("flooding", 2, False, "returns no results"),
        ("walks", 0, False, "returns no results"),
        ("walks", 1, True, "costs 209 messages instead of 145"),
        ("walks", 2, True, "costs 450 messages instead of 145"),
        ("empty", 0, True, "costs 18 messages instead of 2"),
        ("empty", 1, True, "heard_from"),
        ("empty", 2, True, "reaches 7 nodes instead of 2"),
    ],
)
def test_a_suggested_edit_has_a_visible_effect(page, name, index, holds, effect):
    choice = CHOICES[name]
    edit = choice.edits[index]

    answer = page.run(choice.source.replace(edit.old, edit.new), name)

    story = of(answer, "code")[0]["hello"]["code"]
    assert effect in story["answer"]["headline"]
    assert effect not in edit.text
    assert of(answer, "verdict")[0]["ok"] == holds
    assert not of(answer, "error")
    assert of(answer, "overlay")


@pytest.mark.slow
def test_an_edit_that_breaks_the_repair_of_a_ring_fails(page):
    source = CHOICES["chord"].source
    source = source.replace("in [*self.successors, me]:", "in self.successors[:1]:")

    [code] = of(page.run(source, "chord"), "code")

    story = code["hello"]["code"]
    assert "one ordered ring” fails" in story["answer"]["headline"]
    assert "_chord_look" not in str(story["sides"][0]["rows"])


@pytest.mark.slow
def test_an_edit_shows_although_it_only_acts_late_in_a_long_wait(page):
    source = CHOICES["kademlia"].source.replace("await self.maintain()", "pass")
    assert page.post("prepare", choice="kademlia", seed=7) == [{"type": "done"}]

    [code] = of(page.run(source, "kademlia"), "code")

    story = code["hello"]["code"]
    assert "hold aaf4c61d” fails" in story["answer"]["headline"]
    times_s = [old["at_s"] for old, _ in story["chapters"][-1]["steps"] if old]
    assert times_s[-1] > 3700
    assert not any(3600 <= at_s < 3700 for at_s in times_s)


@pytest.mark.parametrize("code", ["1 +", "cluster[0].gret()", "cluster.kill(99)", "x"])
def test_an_error_in_the_scenario_names_its_line(code):
    scenario = CHOICES["empty"].scenario + code
    engine.replies("empty", EMPTY + "# an earlier edit", 7)

    [error] = of(engine.replies("empty", EMPTY, 7, scenario), "error")

    assert error["in_scenario"]
    assert scenario.splitlines()[error["line"] - 1] == code


def test_a_reply_with_a_wrong_field_does_not_mark_the_line_of_receive():
    choice = CHOICES["flooding"]
    source = choice.source.replace(
        '"""The peer has added the link."""', "count: int = 0"
    ).replace("return Accept()", 'return Accept(count="x")')

    error, *_ = of(engine.replies("flooding", source, choice.seed), "error")

    assert "replied to Connect" in error["text"]
    assert error["line"] is None


def test_both_classes_run_the_visitors_scenario():
    scenario = (
        "from p2pkit import Cluster\n"
        "with Cluster(Greeter, 5, carrier='virtual') as world:\n"
        "    world[3].greet('hi')\n"
    )
    source = EMPTY.replace('"ring"', '"complete"')

    [code] = of(engine.replies("empty", source, 7, scenario), "code")

    headline = code["hello"]["code"]["answer"]["headline"]
    assert "n03's greet reaches 4 nodes instead of 2" in headline


@pytest.mark.slow
def test_a_result_needs_neither_numpy_nor_networkx():
    program = """
import sys
sys.modules.update(numpy=None, networkx=None)
from docs.playground.engine import CHOICES, replies
for name, choice in CHOICES.items():
    answer = replies(name, choice.source, 7)
    print(*(reply["ok"] for reply in answer if reply["type"] == "verdict"))
"""
    root = Path(__file__).parents[2]

    printed = subprocess.check_output([sys.executable, "-c", program], cwd=root)

    assert printed.split() == [b"True"] * len(CHOICES)


def test_the_live_view_keeps_an_edited_default_that_the_guide_sets(page):
    source = CHOICES["gossip"].source.replace("float = 0.2", "float = 0.4")

    page.run(source, "gossip")

    assert page.engine._live.cluster.config.round_s == 0.4


@pytest.mark.parametrize(
    ("place", "code", "text"),
    [
        (HANDLER, "x = = 1", "SyntaxError: invalid syntax"),
        (HANDLER, "message.txt", "n01 crashed: AttributeError"),
        (HANDLER, "import time; time.sleep(1)", "await self.sleep(seconds)"),
        (HANDLER, "input()", "no keyboard"),
        (HANDLER, "raise SystemExit", "SystemExit"),
        (HANDLER, "while True: pass", "receive seems to loop forever"),
        (IMPORT, "1 / 0", "ZeroDivisionError"),
        (IMPORT, "while True: pass", "seems to loop forever"),
        (IMPORT, "import socket", "real sockets need an install"),
        (IMPORT, "import no_such", "the playground has no module no_such"),
        (IMPORT, "raise ModuleNotFoundError(name='zmq')", "needs an install"),
        (IMPORT, "import p2pkit.core as c; c.Protocol.x = 1", "all later runs"),
    ],
)
def test_an_error_names_its_line(page, place, code, text):
    source = EMPTY.replace(place, code if place == HANDLER else f"{code}\n{place}")

    [error] = of(page.run(source), "error")

    assert text in error["text"]
    assert not error["in_scenario"]
    assert source.splitlines()[error["line"] - 1].strip() == code


SEND = "self.ctx.send(peer, Hello(text))"
RECEIVE = "def receive(self, sender: Address, message: Hello)"


@pytest.mark.parametrize(
    ("place", "code", "text"),
    [
        (SEND, "self.ctx.send(peer, Hello(5))", "Hello.text is declared as str"),
        (SEND, "self.ctx.send(Hello(text), peer)", "send(peer, message)"),
        (SEND, "self.ctx.send(self.contacts, Hello(text))", "not an address"),
        (RECEIVE, "def receive(self, message)", "takes 2 positional arguments"),
        ("def greet(self, text", "def greet(text", "is self missing"),
        ('"ring"', '"rnig"', "there is no topology 'rnig'"),
    ],
)
def test_a_mistake_in_the_class_is_not_blamed_on_the_scenario(page, place, code, text):
    source = EMPTY.replace(place, code)

    answer = page.run(source)

    [error] = of(answer, "error")
    assert text in error["text"]
    assert not error["in_scenario"]
    assert code in source.splitlines()[error["line"] - 1]
    assert not of(answer, "verdict")[0]["ok"]


def test_a_call_that_never_ends_names_the_line_where_it_waits(page):
    loop = "while True: await self.sleep(10)"
    source = EMPTY.replace("def greet", "async def greet").replace(SEND, loop)

    [error] = of(page.run(source), "error")

    assert source.splitlines()[error["line"] - 1].strip() == loop
    assert "timeout_s" not in error["text"]


@pytest.mark.parametrize("body", ["pass", "cluster.advance(1)"])
def test_an_endless_loop_of_the_scenario_names_its_line(monkeypatch, body):
    monkeypatch.setattr(engine, "MAX_IDLE_LOOP_S", 0.05)
    scenario = f"{CHOICES['empty'].scenario}while True:\n    {body}\n"

    [error] = of(engine.replies("empty", EMPTY, 7, scenario), "error")

    assert error["in_scenario"]
    assert scenario.splitlines()[error["line"] - 1] == "while True:"


def test_a_loop_whose_nodes_work_may_take_any_time(monkeypatch):
    monkeypatch.setattr(engine, "MAX_IDLE_LOOP_S", 0.0)
    loop = "while cluster.now() < 20: cluster[0].greet('hi'); cluster.advance(1)\n"

    answer = engine.replies("empty", EMPTY, 7, CHOICES["empty"].scenario + loop)

    assert not of(answer, "error")


def test_the_page_is_told_of_a_generated_scenario(page):
    [scenario] = of(page.run(EMPTY.replace("greet", "wave")), "scenario")

    assert "cluster[0].wave(" in scenario["text"]
    assert not of(engine.replies("empty", EMPTY, 7, scenario["text"]), "scenario")


def test_a_comparison_shows_an_assigned_result_and_the_crashed_nodes():
    lines = "heard = cluster[2].inspect()", "cluster[0].greet('hi')"
    scenario = "\n".join([*CHOICES["empty"].scenario.splitlines()[:2], *lines])
    source = EMPTY.replace(HANDLER, "message.txt").replace('heard = ""', "heard = 0")

    [code] = of(engine.replies("empty", source, 7, scenario), "code")

    story = code["hello"]["code"]
    subject, (original, _), _ = story["outcomes"][0]
    assert subject == lines[0]
    assert "heard" in original
    assert len(story["answer"]["panels"][1]["state"]["dead"]) == 2


def test_a_class_may_be_renamed_but_not_deleted(page):
    assert of(page.run(EMPTY.replace("Greeter", "Mine")), "overlay")

    [error] = of(page.run(EMPTY.partition("class Greeter")[0]), "error")

    assert "defines no protocol" in error["text"]
    assert page.post("tick") == [{"type": "done"}]


def test_a_protocol_of_ones_own_is_not_compared_with_the_template(page):
    [code] = of(page.run(EMPTY.replace("Greeter", "Mine")), "code")

    assert not code["is_edited"]
    assert len(code["hello"]["code"]["sides"]) == 1


@pytest.mark.parametrize(
    "method",
    [
        "def receive(self, sender, message): self.greet('again')",
        "async def bootstrap(self, contacts):\n"
        "        while True: await self.sleep(0.1)",
    ],
)
def test_a_storm_reports_its_progress_and_is_stopped(page, monkeypatch, method):
    monkeypatch.setattr("p2pkit.view.code.comparison.MIN_INPUTS", 300)
    monkeypatch.setattr("p2pkit.sim.simulation.BATCH_EVENTS", 250)

    answer = page.run(f"{EMPTY}\n    {method}\n")

    assert of(answer, "status")[1]["text"] == "Running: 200 steps"
    assert "Look for messages that multiply" in of(answer, "error")[0]["text"]
    assert not of(answer, "overlay")


def test_nodes_that_send_nothing_report_their_progress(page):
    methods = "bootstrap(self, contacts)", "maintain(self)"
    source = EMPTY + "".join(f"    async def {one}: pass\n" for one in methods)

    answer = page.run(source)

    assert of(answer, "status")[1]["text"] == "Running: 200 steps"
    assert "the nodes join and converge" in of(answer, "verdict")[0]["text"]


def test_a_renamed_attribute_of_a_listing_is_explained(page):
    source = CHOICES["flooding"].source.replace("self.links", "self.peers")

    [error] = of(page.run(source, "flooding"), "error")

    assert "keep their names" in error["text"]


@pytest.mark.parametrize("code", ["1 / 0", "while True: pass"])
def test_an_error_in_the_live_view_names_its_line(page, code):
    source = f"{EMPTY}\n    def fail(self):\n        {code}\n"
    assert not of(page.run(source), "error")

    answer = page.view("command", name="act", args={"action": "fail", "node": "n02"})

    assert of(answer, "error")[0]["line"] == len(source.splitlines())


def test_printing_is_shown_once_and_limited(page):
    def printed(code):
        answer = page.run(EMPTY.replace(HANDLER, code))
        return "".join(one["text"] for one in of(answer, "print"))

    assert printed("print(message.text)") == "hello\nhello\n"
    refusal = "from p2pkit.core import RemoteProtocolError as No; raise No('rude')"
    assert "Rejected on arrival (2): rude" in printed(refusal)
    assert len(printed("print('x' * 10**6)")) < 1.1 * engine.MAX_PRINTED_CHARS


def test_a_run_leaves_nothing_behind(page):
    source = EMPTY.replace("Hello(text)", "Hello(f'{random.random()}{len(SEEN)}')")
    source = source.replace(HANDLER, "SEEN.append(sender)")
    source += "import random, sys\nSEEN = []\nsys.setrecursionlimit(5000)\n"
    recursion_limit = sys.getrecursionlimit()

    first = page.run(source)
    page.run(EMPTY.replace(HANDLER, "while True: pass"))

    assert page.run(source) == first
    assert first[-1]["digest"] != page.run(EMPTY)[-1]["digest"]
    assert sys.getrecursionlimit() == recursion_limit
