"""An annotation that cannot be evaluated changes nothing, wherever we read code."""

import json
import subprocess
import sys
from collections.abc import Callable
from typing import TYPE_CHECKING, Annotated

import pytest

from p2pkit.core import Message, MsgpackCodec, Settings
from p2pkit.introspection.type_hints import get_annotations, signature

if TYPE_CHECKING:
    from decimal import Decimal

PROTOCOL = """
import dataclasses, functools, multiprocessing, os, typing
from p2pkit.core import MsgpackCodec, Protocol, Reply, Request, Settings

if typing.TYPE_CHECKING:
    from p2pkit.core import Address, Id

class Get(Request, frozen=True):
    name: bytes

class Value(Reply, frozen=True):
    text: str | None

@dataclasses.dataclass
class Entry:
    text: HINT

class Row(typing.NamedTuple):
    text: HINT

@functools.cache
def tidy(text: HINT, ending: HINT = "") -> HINT:
    return text + ending

class Directory(Protocol):
    codec = MsgpackCodec(Get, Value)
    entries: HINT

    class Config(Settings, frozen=True):
        timeout_s: float = 5

    def __init__(self, ctx: HINT, config: HINT) -> HINT:
        super().__init__(ctx, config)
        self.entries = {}

    def put(self, name: bytes, text: HINT = "") -> HINT:
        self.entries[name] = Entry(tidy(text))

    def rows(self) -> HINT:
        return {name: Row(entry.text) for name, entry in self.entries.items()}

    async def lookup(self, key: Id, hint: HINT = None) -> HINT:
        return self.ctx.me

    async def get(self, name: bytes, tries: HINT = 1) -> HINT:
        for peer in iter(self.contacts):
            reply = await self.ask(peer, Get(name), timeout_s=self.config.timeout_s)
            if reply.text is not None:
                return reply.text

    def receive(self, sender: HINT, request: HINT) -> HINT:
        entry = self.entries.get(request.name)
        return Value(entry and entry.text)
"""

USES = """
import json
from p2pkit import Cluster, measure_cost, watch
from p2pkit.core import Finished
from p2pkit.harness import Trial, sweep

class Edited(Directory):
    def put(self, name: bytes, text: HINT = "?") -> HINT:
        super().put(name, text + "!")

def use(carrier, **options):
    with Cluster(Directory, 2, seed=1, carrier=carrier, **options) as cluster:
        cluster.wait_ready()
        cluster[0].put("a", "b")
        with measure_cost(cluster) as cost:
            text = cluster[1].get("a")
        cluster[1].lookup(42)
        if carrier == "virtual":
            watch(cluster, original=Edited, where="still")
        targets = [record.event.target for record in cluster.trace.of(Finished)]
        return [text, repr(cluster[0].rows()), len(cost.calls()), 42 in targets]

def cell(seed: HINT, size: HINT = 1) -> HINT:
    return {"length": len(tidy("x" * size))}

def name(rng: HINT) -> HINT:
    return b"a"

def holds(run: HINT) -> HINT:
    return all(len(node.rows()) < 2 for node in run)

if __name__ == "__main__":
    trial = Trial(Directory, {"put": name, "get": name}, [holds], nodes=2)
    results = [
        use("virtual"),
        use("real", run_folder="run"),
        sweep(cell, {"size": [3]}, seeds=1, cache="cache")["length"].tolist(),
        bool(trial.seeds(2, processes=2)),
    ]
    print(json.dumps(results))
"""


@pytest.mark.slow
@pytest.mark.sockets
@pytest.mark.parametrize(
    ("hint", "is_module"),
    [
        ("Address", False),
        ("multiprocessing.Queue[int] | os.NoSuchName", True),
    ],
)
def test_a_program_runs_whatever_its_annotations_name(tmp_path, hint, is_module):
    (tmp_path / "directory.py").write_text(PROTOCOL.replace("HINT", hint))
    start = "from directory import *\n" if is_module else PROTOCOL
    (tmp_path / "main.py").write_text((start + USES).replace("HINT", hint))

    done = subprocess.run(
        [sys.executable, "main.py"], cwd=tmp_path, capture_output=True, text=True
    )

    assert done.returncode == 0, done.stderr
    used = ["b", "{b'a': Row(text='b')}", 1, True]
    assert json.loads(done.stdout.splitlines()[-1]) == [used, used, [3], True]


def test_only_the_annotations_that_fail_become_text():
    def pay(
        count: int, price: Decimal, notify: Callable[[Decimal], None]
    ) -> Annotated[list[Decimal], "sums"]: ...

    expected = {
        "count": int,
        "price": "Decimal",
        "notify": "Callable[[Decimal], None]",
        "return": "Annotated[list[Decimal], 'sums']",
    }
    read = signature(pay)
    hints = {name: parameter.annotation for name, parameter in read.parameters.items()}

    assert get_annotations(pay) == expected
    assert hints | {"return": read.return_annotation} == expected


def test_a_field_whose_type_is_not_imported_is_refused_with_advice():
    class Bid(Message, frozen=True):
        price: Decimal

    class Limits(Settings, frozen=True):
        price: Decimal | None = None

    advice = "'Decimal' is not defined\n.*outside `if TYPE_CHECKING`"
    with pytest.raises(NameError, match=advice):
        MsgpackCodec(Bid)
    with pytest.raises(NameError, match=advice):
        Limits.of()
