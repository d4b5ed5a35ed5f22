"""Generated ways to ask peers for a value, which names the node that holds it."""

import random
from typing import NamedTuple

import numpy as np

from p2pkit import measure_cost
from p2pkit.core import Address, MsgpackCodec, Protocol, Reply, Request
from p2pkit.core.description import Description
from p2pkit.faults import Constant, LogNormal
from tests.calls.summaries import final_report, watched

NODES = 7


class Get(Request, frozen=True):
    name: str


class Value(Reply, frozen=True):
    name: str
    text: str | None
    closer: Address | None = None


class Locate(Request, frozen=True):
    name: str


class Located(Reply, frozen=True):
    owner: Address


class Keep(Request, frozen=True):
    text: str


class Kept(Reply, frozen=True):
    text: str


class Asking(Protocol):
    """Each public ``async`` method is one way to ask; `arrived_s` is the truth."""

    codec = MsgpackCodec(Get, Value, Locate, Located, Keep, Kept, max_bytes=8000)
    text = None
    closer = None
    owner = None

    def set_up(self, text, closer, owner):
        self.text = text
        self.closer = closer and tuple(closer)
        self.owner = tuple(owner)

    def arrival_s(self):
        return self.arrived_s

    def receive(self, sender, request):
        if isinstance(request, Locate):
            return Located(self.owner)
        if isinstance(request, Keep):
            return Kept(request.text)
        return Value(request.name, self.text, None if self.text else self.closer)

    async def _get(self, peer):
        reply = await self.ask(peer, Get("song"))
        if reply.text:
            self.arrived_s = self.ctx.now()
        return reply

    async def _first_text(self):
        for peer in self.contacts:
            if text := (await self._get(peer)).text:
                return text
        return None

    async def in_turn(self, form):
        return FORMS[form](await self._first_text())

    async def and_copy(self, form):
        text = await self._first_text()
        await self.ask(self.contacts[0], Keep(text))
        return FORMS[form](text)

    async def and_wait(self, form):
        text = await self._first_text()
        await self.sleep(0.1)
        return FORMS[form](text)

    async def all_in_turn(self, form):
        replies = [await self._get(peer) for peer in self.contacts]
        return FORMS[form](max(reply.text or "" for reply in replies))

    async def at_once(self, form):
        replies = await self.gather([self._get(peer) for peer in self.contacts])
        return FORMS[form](max(reply.text or "" for reply in replies))

    async def in_pairs(self, form):
        for start in range(0, NODES - 1, 2):
            pair = list(self.contacts)[start : start + 2]
            for reply in await self.gather([self._get(peer) for peer in pair]):
                if reply.text:
                    return FORMS[form](reply.text)
        return None

    async def by_referral(self, form):
        reply = await self._get(self.contacts[0])
        while not reply.text:
            reply = await self._get(reply.closer)
        return FORMS[form](reply.text)

    async def by_index(self, form):
        located = await self.ask(self.contacts[0], Locate("song"))
        return FORMS[form]((await self._get(located.owner)).text)


WAYS = (
    "in_turn",
    "and_copy",
    "and_wait",
    "all_in_turn",
    "at_once",
    "in_pairs",
    "by_referral",
    "by_index",
)

FORMS = {
    "as it is": lambda text: text,
    "bytes": str.encode,
    "list": lambda text: [text],
    "pair": lambda text: ("song", text),
    "dict": lambda text: {"song": text},
    "sentence": lambda text: f"song: {text}",
    "upper": str.upper,
    "length": len,
    "truth": bool,
    "array": lambda text: np.array([len(text), 1]),
}

DECLARATIONS = {
    "none": None,
    "class": lambda message: isinstance(message, Value),
    "replies": lambda message: isinstance(message, Reply),
    "hits": lambda message: isinstance(message, Value) and message.text is not None,
    "others": lambda message: isinstance(message, Keep),
}


class Case(NamedTuple):
    way: str
    form: str = "as it is"
    declared: str = "none"
    holder: int = 4
    has_referrals: bool = False
    size: int = 1
    has_jitter: bool = False


def generated(seed):
    rng = random.Random(seed)
    way = rng.choice(WAYS)
    return Case(
        way,
        rng.choice(list(FORMS)),
        rng.choice(list(DECLARATIONS)),
        holder=rng.randrange(2, NODES),
        has_referrals=way == "by_referral" or rng.random() < 0.3,
        size=rng.choice([1, 1, 1, 300]),
        has_jitter=rng.random() < 0.5,
    )


def run(case):
    """Return the call's summary, its row of the table, and the true delay."""
    description = Description(useful=DECLARATIONS[case.declared])
    kind = type("Asking", (Asking,), {"description": description})
    with watched(kind, NODES) as cluster:
        latency = LogNormal(0.01, 0.5) if case.has_jitter else Constant(0.01)
        cluster.link(latency=latency)
        owner = cluster[case.holder]
        for index, node in enumerate(cluster):
            text = f"kept at {node.name}" * case.size if index == case.holder else None
            closer = cluster[(index + 1) % NODES].address
            node.set_up(text, closer if case.has_referrals else None, owner.address)
        with measure_cost(cluster) as cost:
            began_s = cluster.now()
            getattr(cluster[0], case.way)(case.form)
        delay_s = cluster[0].arrival_s() - began_s
        return final_report(cluster).summary, cost.calls().iloc[0], delay_s


def judge_asking(case):
    """Return "right", "none" or "wrong" for the green route, sentence and columns."""
    summary, row, delay_s = run(case)
    holder = f"n{case.holder:02}"
    green = [message for message in summary.messages if message.leads]
    if not green:
        return "none" if not summary.finders else "wrong"
    is_right = (
        green[-1].target == holder
        and summary.finders in ([], [holder])
        and row.result_hops == green[-1].hop
        and abs(row.result_s - delay_s) < 1e-9
    )
    return "right" if is_right else "wrong"
