"""aioraft-ng elects leaders, with JSON over TCP in place of gRPC's C library.

As in its own client, each call has its own connection and a timeout of 5 s. The
versions of gRPC and protobuf that it asks for are too old for our Pythons:

pip install --no-deps aioraft-ng==0.1.5 && pip install grpcio protobuf
"""

import asyncio
import json
import logging

from aioraft import Raft
from aioraft.types import RaftState

from p2pkit.aio import AsyncioNode
from p2pkit.core import Event
from p2pkit.harness import Nemesis, Trial

logging.disable(logging.INFO)


class Elected(Event, frozen=True):
    term: int
    votes_term: int  # the term for which it asked for votes


class Voter(AsyncioNode):
    async def start(self, peers):
        own = f"{self.host}:{self.port}"
        others = [f"{host}:{port}" for host, port in peers]
        self.raft = await Raft.new(own, self, self, others, self._on_state)
        await asyncio.start_server(self._serve, self.host, self.port)
        self.main = asyncio.create_task(self.raft.main())

    def status(self):
        return self.raft.has_leadership(), self.raft.current_term

    async def _on_state(self, state):
        if state is RaftState.LEADER:
            self.ctx.emit(Elected(self.raft.current_term, self.votes_term))

    # The library's interfaces for a server and a client.

    def bind(self, raft):
        pass

    async def request_vote(self, *, to, **fields):
        self.votes_term = fields["term"]
        return await self._call("on_request_vote", to, fields)

    async def append_entries(self, *, to, **fields):
        return await self._call("on_append_entries", to, fields)

    async def _serve(self, reader, writer):
        if line := await reader.readline():
            name, fields = json.loads(line)
            reply = await getattr(self.raft, name)(**fields)
            writer.write(json.dumps(reply).encode() + b"\n")
        writer.close()

    async def _call(self, name, to, fields):
        host, port = to.split(":")
        try:
            async with asyncio.timeout(5):
                reader, writer = await asyncio.open_connection(host, int(port))
                writer.write(json.dumps([name, fields]).encode() + b"\n")
                line = await reader.readline()
                writer.close()
                return json.loads(line)
        except OSError, ValueError:
            return fields["term"], False


def one_leader_per_term(cluster):
    leaders = {}
    for record in cluster.trace.of(Elected):
        first = leaders.setdefault(record.event.term, record)
        assert first.node == record.node, f"{first.event}, but {record.event}"


# It saves no votes, so a restart would break the property for a second reason.
election = Trial(
    Voter, {"status": None}, [one_leader_per_term], chaos=Nemesis(kill=False)
)
