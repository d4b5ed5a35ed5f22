"""Live streaming's rows in the attack matrix: content pollution."""

from p2pkit.classroom.matrix.model import Attack, AttackNetwork, Outcome, join_all
from p2pkit.core.driver import seeded
from p2pkit.systems.streaming.attacks import StreamPolluter
from p2pkit.systems.streaming.protocol import Stream


def stream_pollution(seed: int, attacked: bool, hashes: bool) -> Outcome:
    """Measure the share of segments that 8 viewers lose to 3 polluters."""
    arena = AttackNetwork(seed)
    rng = seeded(seed, "show")
    played = list[bytes]()
    source, *viewers = nodes = [arena.add(Stream) for _ in range(9)]
    nodes += [arena.add(StreamPolluter, attacks=True) for _ in range(3 * attacked)]
    for relay in (viewer.spreading for viewer in viewers):
        relay.playback.on_segment = lambda segment: played.append(
            b"".join(segment.chunks)
        )
        if not hashes:
            relay.buffer.is_valid = lambda _: True
    join_all(arena, nodes, seed)
    segments = [rng.randbytes(16_000) for _ in range(6)]
    for segment in segments:
        source.publish(segment)
        arena.sim.advance(1)
    arena.sim.advance(5)
    intact = sum(segment in segments for segment in played)
    return arena.outcome(1 - intact / (len(viewers) * len(segments)))


ATTACKS = [
    Attack("streaming", "content pollution", "share of segments not played intact",
           stream_pollution, {"hashes": False}, {"signed hashes": {"hashes": True}},
           ["signed hashes"], [StreamPolluter]),
]  # fmt: skip
