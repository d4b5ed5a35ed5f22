"""A servent's memory use stays bounded under sustained traffic."""

import gc
import random
import tracemalloc
from typing import Any

import pytest

from p2pkit.protocols.gnutella import messages as m
from p2pkit.protocols.gnutella.flooding import Coin
from p2pkit.protocols.gnutella.random_walk import Walker
from tests.protocols.gnutella.one_servent import OneServent, stream

SEED = 7
MESSAGES = 6_000
LINKS = 3


def random_message(rng: random.Random, courses: Any) -> m.Descriptor:
    """Return a random message of a kind that may create state in the receiver."""
    guid, servent = rng.randbytes(16), rng.randbytes(16)
    header = {"guid": guid, "ttl": rng.randint(0, 20), "hops": rng.randint(0, 9)}
    address = (f"127.{rng.randrange(256)}.{rng.randrange(256)}.1", rng.randrange(65536))
    walker = Walker(address, rng.randrange(9), 4, 100, 4, 0.0)
    course = rng.choice([walker, Coin(0.5)])
    found = (m.Result(rng.randrange(99), 3, "small world"),)
    return rng.choice(
        [
            m.Ping(**header),
            m.Pong(**header, address=address),
            m.Push(**header, servent=servent, index=1, address=address),
            m.Query(**header, text="small world"),
            m.Query(**header | {"ttl": 1}, text="x", ext=courses.write(course)),
            m.QueryHit(**header, address=address, results=found, servent=servent),
            m.Vendor(**header, vendor=b"P2PK", selector=rng.randrange(7), data=b"\1\0"),
            m.Other(**header, kind=rng.randrange(144, 256), payload=rng.randbytes(9)),
        ]
    )


def send_traffic(one: OneServent, rng: random.Random, count: int) -> None:
    """Deliver `count` random messages, and answer half of the queries with a hit."""
    for _ in range(count):
        where = stream(rng.randint(1, LINKS))
        message = random_message(rng, one.node.courses)
        one.deliver(where, message)
        if isinstance(message, m.Query) and rng.random() < 0.5:
            hit = m.QueryHit(
                guid=message.guid,
                ttl=3,
                address=where,
                results=(),
                servent=rng.randbytes(16),
            )
            one.deliver(stream(rng.randint(1, LINKS)), hit)
        one.ctx.stream_messages.clear()
        one.ctx.sent.clear()
        one.ctx.events.clear()
        one.ctx.advance(0.01)
    one.rejected.clear()
    gc.collect()


@pytest.mark.slow
def test_memory_stays_flat_under_random_traffic() -> None:
    rng = random.Random(SEED)
    one = OneServent(max_routes=256, max_offenses=1_000_000, one_hop=True)
    for number in range(1, LINKS + 1):
        one.link(number, user_agent="p2pkit")
    send_traffic(one, rng, MESSAGES)  # fills every bounded table
    tracemalloc.start()
    try:
        send_traffic(one, rng, 200)
        before, _ = tracemalloc.get_traced_memory()

        send_traffic(one, rng, MESSAGES)

        after, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert len(one.links) == LINKS
    assert len(one.node.router.reverse_path) == 256
    # Entries that replace untraced ones count once as growth: about 150 bytes each.
    assert after - before < 200_000, f"seed {SEED}: {after - before} bytes more"
