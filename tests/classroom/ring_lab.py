"""A teacher's lab with four checks, as `p2pkit labs new` of 0.5 wrote it."""

from pathlib import Path
from typing import Any

from p2pkit.classroom.lab_files.release import (
    BEGIN,
    END,
    HIDDEN,
    SETUP_TAG,
    SOLUTION,
    Course,
    Mark,
    write,
)
from p2pkit.core.libraries import load

INIT_TEMPLATE = '''\
"""The lab as students and the grader import it."""

from p2pkit.classroom.labs.check import checks_in
from p2pkit.classroom.labs.lab import Lab, opening
from p2pkit.classroom.labs.SLUG import checks
from p2pkit.classroom.labs.SLUG.wire import Node, Query, Reply, draw

__all__ = ["LAB", "Node", "Query", "Reply"]  # all that graded code may import

LAB = Lab(
    slug="SLUG",
    title="How far is a key on a ring?",
    draw=draw,
    checks=checks_in(checks),
    experiment=checks.own_run,
    closed=(),  # modules that hold an answer, such as "p2pkit.protocols"
)

open = opening(__name__)
'''

WIRE = '''\
"""What students are given: messages, settings, parameters and a base class."""

from p2pkit.core import Message, MsgpackCodec, Settings
from p2pkit.harness import ProtocolSpec


class Query(Message, frozen=True):
    """Ask a node how far a key is from it."""

    key: int


class Reply(Message, frozen=True):
    """The answer to a query."""

    steps: int


class Config(Settings, frozen=True, kw_only=True):
    """The settings of one node."""

    size: int = 16  # positions on the ring


class Node:
    """The base class of the exercise. A node's id is its position on the ring."""

    def __init__(self, ctx, config):
        self.ctx, self.config, self.position = ctx, config, ctx.me.id

    def bootstrap(self, contacts):
        """Receive the addresses of the neighbors."""
        self.neighbors = contacts

    def ask(self, key):
        """Ask all neighbors how far a key is from them."""
        for neighbor in self.neighbors:
            self.ctx.send(neighbor, Query(key))

    def receive(self, sender, message):
        """Handle a message; replies are only recorded, in the journal of the run."""
        if isinstance(message, Query):
            self.on_query(sender, message)


class Parameters(Settings, frozen=True, kw_only=True):
    """What differs from student to student."""

    size: int
    seed: int  # of the student's own run


def draw(rng):
    """Draw the parameters of one student."""
    return Parameters(size=rng.randint(16, 64), seed=rng.randrange(1_000_000))


SPEC = ProtocolSpec(
    codec=MsgpackCodec(Query, Reply),
    config=Config,
    verbs=("ask",),  # methods that a check may call
    messages=(Query, Reply),
)
'''

CHECKS = '''\
"""The checks. Students can read this file; the grader's sandbox cannot."""

from p2pkit.classroom.labs.check import check, exact
from p2pkit.classroom.labs.SLUG.wire import SPEC, Config, Query, Reply
from p2pkit.core.driver import seeded
from p2pkit.harness import Act, OneNode, Scenario, Verdict, ask, listed, play_whole


@check("1.1", "Distance wraps", points=50, kind="one peer", names=("clockwise",))
def wraps(subject, case):
    size = case["size"]
    low, high = sorted(seeded(case.seed, "pair").sample(range(1, size), 2))
    expected = [high - low, size - high + low]
    pairs = [(low, high), (high, low)]
    found = [subject.call("clockwise", *pair, size) for pair in pairs]
    finding = ask(
        "the steps to a key and back",  # also shown for hidden cases: put no sizes here
        found == expected,
        f"{expected} between {low} and {high} on a ring of {size}",
        str(found),
        "use the remainder operator",  # the hint
    )
    return Verdict((finding,), case.seed)


@check(
    "1.2",
    "Responder answers a query",
    points=20,
    kind="one peer",
    names=("Responder", "clockwise"),
    needs=("1.1",),
)
def responds(subject, case):
    size = case["size"]
    responder = subject.protocol("Responder", SPEC)
    node = OneNode(responder, Config(size=size), 3, case.seed, node_id=size - 2)
    sent = node.hear(1, Query(3))
    finding = ask(
        "a query gets one reply, sent to the peer that asked",
        [(one.to, one.message) for one in sent] == [(node.neighbors[1], Reply(5))],
        "Reply(steps=5) to neighbor 1",
        listed(sent, node),
        "send with self.ctx.send(sender, ...)",
    )
    return Verdict((finding,), case.seed, node.last_events())


def survey(subject, size, seed):
    """Simulate six nodes, of which the first asks the others about a key.

    Returns the run, and the steps that each node has to the key.
    """
    rng = seeded(seed, "survey")
    key, steps = rng.randrange(size), rng.sample(range(size), 6)
    scenario = Scenario(
        nodes=len(steps),
        seed=seed,
        config=Config(size=size),
        ids=tuple((key - one) % size for one in steps),
        acts=(Act(0.1, 0, "ask", (key,)),),  # at 0.1 s, node 0 calls ask(key)
        lasts_s=1.0,
    )
    return play_whole(subject.protocol("Responder", SPEC), scenario), steps


@check(
    "1.3",
    "All nodes of a network answer",
    points=20,
    kind="simulated",
    names=("Responder", "clockwise"),
    needs=("1.2",),
)
def all_respond(subject, case):
    run, steps = survey(subject, case["size"], case.seed)
    expected = list(zip(run.names, steps, strict=True))[1:]
    heard = run.journal.of("heard", Reply)
    found = sorted((entry.peer, entry.message.steps) for entry in heard)
    finding = ask(
        "each node that is asked replies once, with its own steps",
        found == expected,
        str(expected),
        str(found),
        "count from self.position",
    )
    return Verdict((finding,), case.seed, run.last_events())


def own_run(subject, case):
    """Return the run that `lab.run()` shows, with the student's own seed."""
    run, _ = survey(subject, case["size"], case["seed"])
    run.roles[run.names[0]] = "asker"
    return run


@check(
    "2.1",
    "How many steps do the replies of your own run add up to?",
    points=10,
    kind="question",
    names=("answer_1", "Responder", "clockwise"),
    needs=("1.3",),
)
def total_steps(subject, case):
    _, steps = survey(subject, case["size"], case["seed"])
    return exact(subject, case, "answer_1", sum(steps[1:]), "steps all replies report")
'''

WRONG_TEMPLATE = """\
says = "clockwise ignores the wrap-around."

[loses]
"1.1" = 50
"1.2" = 20
"1.3" = 20
"2.1" = 10

[[edits]]
cell = "clockwise"
old = "(key - start) % size"
new = "abs(key - start)"
"""

CLOCKWISE_CODE = f'''\
def clockwise(start, key, size):
    """Return the steps from start to key on a ring with size positions."""
    ### {BEGIN} {SOLUTION}
    return (key - start) % size
    ### {END} {SOLUTION}'''

RESPONDER_CODE = f'''\
class Responder(Node):
    def on_query(self, sender, query):
        """Answer a query with the steps from self.position to its key."""
        ### {BEGIN} {SOLUTION}
        steps = clockwise(self.position, query.key, self.config.size)
        self.ctx.send(sender, Reply(steps))
        ### {END} {SOLUTION}'''

ANSWER_CODE = f"""\
answer_1 = None
### {BEGIN} {SOLUTION}
replies = lab.run().journal.of("heard", Reply)
answer_1 = sum(entry.message.steps for entry in replies)
### {END} {SOLUTION}"""

QUESTION = """\
## 3. Your own run

The first node asks five others about a key. Step through the run, and click a message \
to read it. How many steps do all replies report together?"""


def write_ring_lab(root: Path, slug: str) -> Path:
    """Write the lab into the course at `root`; return its folder."""
    course = Course(root)
    folder = course.source_path(slug).parent
    files = {
        f"{slug}/__init__.py": INIT_TEMPLATE, f"{slug}/wire.py": WIRE,
        f"{slug}/checks.py": CHECKS, "wrong/no_wrap_around.toml": WRONG_TEMPLATE,
    }  # fmt: skip
    for relative, text in files.items():
        (folder / relative).parent.mkdir(parents=True, exist_ok=True)
        (folder / relative).write_text(text.replace("SLUG", slug), "utf-8")
    write(_notebook(slug), course.source_path(slug))
    return folder


def _notebook(slug: str) -> Any:
    v4 = load("nbformat.v4", "notebook")

    def code(source: str, mark: Mark, *tags: str) -> Any:
        metadata = {"nbgrader": mark.metadata(), "tags": list(tags)}
        return v4.new_code_cell(source, metadata=metadata)

    def check(check_id: str, points: float, hidden_sizes: str = "") -> Any:
        lines = [f'lab.check("{check_id}")']
        if hidden_sizes:
            hidden = f'lab.hidden("{check_id}", {hidden_sizes})'
            lines += [f"### {BEGIN} {HIDDEN}", hidden, f"### {END} {HIDDEN}"]
        name = f"check-{check_id.replace('.', '-')}"
        mark = Mark(name, grade=True, locked=True, points=points)
        return code("\n".join(lines), mark)

    imports = (
        f"from p2pkit.classroom.labs import {slug}\n"
        f"from p2pkit.classroom.labs.{slug} import Node, Query, Reply"
    )
    opening = f'lab = {slug}.open(globals(), student="", ticket="generic")'
    cells = [
        v4.new_markdown_cell("# How far is a key on a ring?"),
        code(imports, Mark("setup", locked=True), SETUP_TAG),
        code(f"{opening}\nlab.parameters", Mark("open", locked=True), SETUP_TAG),
        v4.new_markdown_cell("## 1. Distance\n\nCount the steps clockwise."),
        code(CLOCKWISE_CODE, Mark("clockwise", solution=True)),
        check("1.1", 50, "size=1000"),
        v4.new_markdown_cell("## 2. A node\n\nAnswer each `Query` with a `Reply`."),
        code(RESPONDER_CODE, Mark("responder", solution=True)),
        check("1.2", 20, "size=1000"),
        check("1.3", 20, "size=1000"),
        v4.new_markdown_cell(QUESTION),
        v4.new_code_cell("from p2pkit import watch\n\nwatch(lab.run())"),
        code(ANSWER_CODE, Mark("answers", solution=True)),
        check("2.1", 10),
        v4.new_code_cell("lab.grade()"),
    ]
    kernel = {"name": "python3", "display_name": "Python 3", "language": "python"}
    return v4.new_notebook(cells=cells, metadata={"kernelspec": kernel})
