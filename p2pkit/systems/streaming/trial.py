"""The trial of live streaming and its seeded bugs, for `p2pkit.harness.zoo`."""

from collections import Counter
from typing import Any

from p2pkit.harness.faults.chaos import Chaos
from p2pkit.harness.trials.seeded_bugs import Removal, check_each, disable
from p2pkit.harness.trials.trial import Trial
from p2pkit.observe.verdict import Verdict
from p2pkit.systems.streaming.protocol import Buffered, Stream


def _check_playback(run: Any) -> Verdict:
    """Check that viewers get the stream while one hangs and another joins late."""
    run.kill(1)
    run[0].film(8, 160)
    run.advance(1.5)
    run.pause(2)
    run.restart(1)
    run.advance(12)
    got = Counter(
        record.node for record in run.trace if isinstance(record.event, Buffered)
    )
    viewers = [run[i].name for i in range(1, len(run)) if i != 2]
    right = sum(
        got[viewer] >= 7 for viewer in viewers
    )  # a late joiner may miss segment 1
    detail = f"The viewers received {dict(got)}."
    return Verdict("viewers receive the stream", right, len(viewers), detail)


def _check_eviction(run: Any) -> Verdict:
    """Check that all nodes have dropped their links to the paused viewer."""
    run.advance(15)
    alive = [node for node in run.snapshot().nodes if node.state == "alive"]
    neighbors = {node.name: [edge.to.address for edge in node.edges] for node in alive}
    return check_each(
        "an unresponsive peer is dropped",
        neighbors,
        lambda addresses: run[2].address not in addresses,
    )


WHOLE = {
    "stream": Trial(
        Stream,
        {"inspect": None},
        [_check_playback, _check_eviction],
        nodes=5,
        rate_hz=0.5,
        lasts_s=4.0,
        chaos=Chaos(kill=2, cut=1, lasts_s=3.0),
        shuffle_s=1.0,
        answer_s=0.5,
    )
}
WHOLE["stream-trees"] = WHOLE["stream"].of(Stream, way="trees")

BUGS: dict[str, dict[str, Removal]] = {
    "stream": {
        "sends buffer maps": disable("spreading._send_maps"),
        "waits for a late segment": disable("spreading.playback._is_overdue", bool),
    },
    "stream-trees": {
        "pulls segments near their deadline": disable("spreading.playback.is_late"),
        "notices a silent parent": disable("spreading._drop_silent"),
    },
}
