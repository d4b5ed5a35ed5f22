"""Maelstrom test nodes: ``nodes.py NAME [BUG]``; correct without BUG.

With the bug ``local``, each node uses separate keys in the stores. A handler that makes
RPCs is a generator: ``reply = yield dest, body``.
"""

import json
import os
import select
import sys
import time
from types import GeneratorType

BUG = "".join(sys.argv[2:])
TICK_S = 0.05
# With PYTHONUNBUFFERED, sys.stdout drops the rest of a write that SIGSTOP interrupts.
STDOUT = os.fdopen(1, "w", closefd=False)


class Node:
    def __init__(self):
        self.waiting, self.sent = {}, 0

    def send(self, dest, body):
        if BUG == "local" and "key" in body:
            body = {**body, "key": [self.id, body["key"]]}
        if BUG == "float" and dest[0] == "c" and "value" in body:
            body["value"] = json.loads(json.dumps(body["value"]), parse_int=float)
        line = json.dumps({"src": self.id, "dest": dest, "body": body})
        STDOUT.write(line + "\n")
        STDOUT.flush()

    def init(self, node_id, node_ids):
        self.id, self.peers = node_id, [x for x in node_ids if x != node_id]

    def tick(self):
        pass

    def handle(self, message):
        body = dict(message["body"])
        if "in_reply_to" in body:
            if waiting := self.waiting.pop(body["in_reply_to"], None):
                self.resume(*waiting, body)
            return
        kind, _ = body.pop("type"), body.pop("msg_id", None)
        body = {key.replace("from", "old"): value for key, value in body.items()}
        found = getattr(self, kind)(**body)
        if isinstance(found, GeneratorType):
            self.resume(message, found, None)
        else:
            self.reply(message, found)

    def resume(self, message, handler, reply):
        try:
            dest, body = handler.send(reply)
        except StopIteration as end:
            self.reply(message, end.value)
        else:
            self.sent += 1
            msg_id = os.getpid() * 10**6 + self.sent  # unique across restarts
            self.waiting[msg_id] = message, handler
            self.send(dest, {**body, "msg_id": msg_id})

    def reply(self, message, fields):
        body = message["body"]
        if "msg_id" in body:
            reply = {"type": body["type"] + "_ok", **(fields or {})}
            self.send(message["src"], {**reply, "in_reply_to": body["msg_id"]})

    def run(self):
        buffer, ticked_s = b"", time.monotonic()
        while True:
            if select.select([0], [], [], TICK_S)[0]:
                if not (data := os.read(0, 1 << 16)):
                    return
                *lines, buffer = (buffer + data).split(b"\n")
                for line in lines:
                    self.handle(json.loads(line))
            if hasattr(self, "id") and time.monotonic() - ticked_s > TICK_S:
                ticked_s = time.monotonic()
                self.tick()


def load(key, store="lin-kv"):
    reply = yield store, {"type": "read", "key": key}
    return reply.get("value")


def update(key, change, store="lin-kv"):
    """Replace a value by compare-and-set; return the new one."""
    while True:
        old = yield from load(key, store)
        new = change(old)
        body = {"type": "cas", "from": old, "to": new, "create_if_not_exists": True}
        if BUG == "no-cas":
            body = {"type": "write", "value": new}
        if (yield store, {**body, "key": key})["type"] != "error":
            return new


class Echo(Node):
    def echo(self, echo):
        return {"echo": echo.upper() if BUG else echo}


class Ids(Node):
    def generate(self):
        if BUG:
            self.sent += 1
            return {"id": self.sent}
        return {"id": (yield "lin-tso", {"type": "ts"})["ts"]}


class Gossip(Node):
    """Sends each neighbor what it has not acknowledged; with the bug, only once."""

    def init(self, node_id, node_ids):
        super().init(node_id, node_ids)
        self.values, self.known = set(), {one: set() for one in self.peers}

    def topology(self, topology):
        self.known = {one: set() for one in topology[self.id]}

    def broadcast(self, message):
        self.values.add(message)

    def read(self):
        return {"messages": sorted(self.values)}

    def tick(self):
        for peer, known in self.known.items():
            if new := self.values - known:
                self.send(peer, {"type": "news", "by": self.id, "values": list(new)})
                known |= new if BUG else set()

    def news(self, by, values):
        self.values.update(values)
        self.send(by, {"type": "got", "by": self.id, "values": values})

    def got(self, by, values):
        self.known[by].update(values)


class GSet(Node):
    """Keeps the set in lin-kv, so it survives a kill."""

    field = "value"

    def add(self, element):
        yield from update("set", lambda old: [*(old or []), element])

    def read(self):
        return {self.field: (yield from load("set"))}


class Broadcast(GSet):
    field = "messages"

    def topology(self, topology):
        pass

    def broadcast(self, message):
        return self.add(message)


class Long(Node):
    """Echoes after a very long value is written to lin-kv, read back and logged."""

    def echo(self, echo):
        yield "lin-kv", {"type": "write", "key": echo, "value": "é" * 200_000 + echo}
        value = yield from load(echo)
        sys.stderr.write(value + "\n")
        return {"echo": value.lstrip("é")}


class Counter(Node):
    """Keeps the counter in seq-kv, and writes before it reads to see the latest."""

    def add(self, delta):
        yield from update("sum", lambda old: (old or 0) + delta, "seq-kv")

    def read(self):
        yield "seq-kv", {"type": "write", "key": "sync", "value": os.urandom(8).hex()}
        return {"value": (yield from load("sum", "seq-kv")) or 0}


class Proxy(Node):
    """Forwards requests to lin-kv, or to the store that BUG names."""

    def ask(self, body):
        reply = yield BUG if BUG.endswith("-kv") else "lin-kv", body
        return {key: value for key, value in reply.items() if key != "in_reply_to"}

    def read(self, key):
        return self.ask({"type": "read", "key": key})

    def write(self, key, value):
        return self.ask({"type": "write", "key": key, "value": value})

    def cas(self, key, old, to):
        return self.ask({"type": "cas", "key": key, "from": old, "to": to})


class Kafka(Node):
    """Keeps each log in lin-kv. Offsets are 10, 12, ..., and a poll returns three."""

    def handle(self, message):
        if message["body"].get("type") == "send":
            body = message["body"]
            self.resume(message, self.append(body["key"], body["msg"]), None)
        else:
            super().handle(message)

    def append(self, key, msg):
        log = yield from update(key, lambda old: [*(old or []), msg])
        return {"offset": 8 + 2 * len(log)}

    def poll(self, offsets):
        msgs = {}
        if BUG == "blind" and self.id == "n1":
            offsets = {}
        for key, start in offsets.items():
            log = enumerate((yield from load(key)) or [], 5)
            msgs[key] = [[2 * at, x] for at, x in log if 2 * at >= start][:3]
        return {"msgs": msgs}

    def commit_offsets(self, offsets):
        for key, offset in offsets.items():
            if BUG != "no-commits":
                yield from update(f"done {key}", lambda old, x=offset: max(old or 0, x))

    def list_committed_offsets(self, keys):
        offsets = {}
        for key in keys:
            offsets[key] = (yield from load(f"done {key}")) or 0
        return {"offsets": offsets}


def execute(steps, old):
    """Run a transaction in place; return the new state."""
    state = dict(old or {})
    for step in steps:
        kind, key, value = step[0], str(step[1]), step[2]
        if kind == "r":
            step[2] = state.get(key)
        else:
            state[key] = value if kind == "w" else [*state.get(key, []), value]
    return state


class Transactor(Node):
    """Keeps the whole database under one key of lin-kv."""

    def txn(self, txn):
        yield from update("all", lambda old: execute(txn, old))
        return {"txn": txn}


class Available(Node):
    """Runs transactions locally, and sends the writes to its peers: read committed."""

    state = None

    def txn(self, txn):
        self.state = execute(txn, self.state)
        for peer in self.peers:
            self.send(peer, {"type": "copy", "steps": txn})
        return {"txn": txn}

    def copy(self, steps):
        self.state = execute(steps, self.state)


class Memory(Node):
    """One node that serves every workload from memory, with the planted bug BUG."""

    def __init__(self):
        super().__init__()
        self.state, self.values, self.seen, self.commits = {}, [], set(), {}

    def handle(self, message):
        self.client, body = message["src"], message["body"]
        if body["type"] == "send":
            self.reply(message, self.append(body["key"], body["msg"]))
        else:
            super().handle(message)

    def is_repeat(self, bug, *what):
        is_seen = what in self.seen
        self.seen.add(what)
        return bug == BUG and is_seen

    def place(self, key):
        return {"one-key": 0, "two-keys": int(key) % 2}.get(BUG, key)

    def echo(self, echo):
        self.values.append(echo)
        if self.is_repeat("no-repeats", echo):
            return {"echo": None}
        return {"echo": self.values[0] if BUG == "cached" else echo}

    def generate(self):
        self.values.append(self.client)
        count = (
            self.values.count(self.client) if BUG == "per-client" else len(self.values)
        )
        return {"id": count % 100 if BUG == "wraps" else count}

    def topology(self, topology):
        return {"topology": topology} if BUG == "extra-field" else None

    def broadcast(self, message):
        self.add(message)

    def add(self, element=None, delta=None):
        value = element if delta is None else abs(delta) if BUG == "unsigned" else delta
        if not self.is_repeat("no-repeats", value) and (value or BUG != "no-zero"):
            self.values.append(value)

    def read(self, key=None):
        if key is not None:
            value = self.state.get(self.place(key))
            return {"value": (value or None) if BUG == "no-zero" else value}
        values = self.values[-20:] if BUG == "forgets" else self.values
        if BUG == "news-only":
            values = [x for x in values if not self.is_repeat(BUG, self.client, x)]
        workload = os.environ["WORKLOAD"]
        field = "messages" if workload == "broadcast" else "value"
        return {field: sum(values) if "counter" in workload else values}

    def write(self, key, value):
        if BUG == "maximum":
            value = max(value, self.state.get(key, 0))
        if not self.is_repeat("no-repeats", key, value):
            self.state[self.place(key)] = value

    def cas(self, key, old, to):
        now = self.state.get(self.place(key), old if BUG == "cas-creates" else None)
        if now != old or (BUG == "cas-must-change" and old == to):
            return {"type": "error", "code": 20 if now is None else 22}
        return self.write(key, to)

    def append(self, key, msg):
        log = self.state.setdefault(self.place(key), [])
        if not self.is_repeat("no-repeats", msg):
            log.append(msg)
        return {"offset": len(log) - 1}

    def poll(self, offsets):
        msgs = {}
        for key, start in offsets.items():
            log = list(enumerate(self.state.get(self.place(key), [])))
            msgs[key] = log[{"from-zero": 0, "exclusive": start + 1}.get(BUG, start) :]
        return {"msgs": (msgs or None) if BUG == "null-map" else msgs}

    def commit_offsets(self, offsets):
        self.commits |= offsets

    def list_committed_offsets(self, keys):
        return {"offsets": {x: self.commits[x] for x in keys if x in self.commits}}

    def txn(self, txn):
        before = self.state
        for step in txn:
            own = [step[0], self.place(step[1]), step[2]]
            if step[0] == "r":
                execute([own], before if BUG == "no-own-writes" else self.state)
                step[2] = own[2]
            elif not self.is_repeat("no-repeats", step[2]):
                self.state = execute([own], self.state)
        return {"txn": [x for x in txn if x[0] == "r" or BUG != "reads-only"]}


globals()[sys.argv[1]]().run()
