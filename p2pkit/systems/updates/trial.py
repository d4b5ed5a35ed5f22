"""The trial of software updates and its seeded bugs, for `p2pkit.harness.zoo`."""

from typing import Any

from p2pkit.core.libraries import public_key
from p2pkit.harness.faults.chaos import Chaos
from p2pkit.harness.trials.seeded_bugs import Removal, disable
from p2pkit.harness.trials.trial import Trial
from p2pkit.observe.verdict import Verdict
from p2pkit.systems.updates.protocol import Updates

PUBLISHER_SECRET = bytes(32)


def _check_release(run: Any) -> Verdict:
    """Check that all nodes get the latest release, even one that was down for it."""
    for content in (b"with a hole", b"mended"):
        run[0].share("patch", content)
        run[0].release(PUBLISHER_SECRET)
        run.advance(1)
        if content != b"mended":
            run.kill(1)
    run.restart(1)
    run.advance(5)
    held = [node.read("patch") for node in run.alive]
    return Verdict("all nodes are updated", held.count(b"mended"), len(held), f"{held}")


WHOLE = {
    "updates": Trial(
        Updates,
        {"refresh": None},
        [_check_release],
        nodes=6,
        rate_hz=0.5,
        lasts_s=4.0,
        chaos=Chaos(kill=2, cut=1, lasts_s=3.0),
        shuffle_s=1.0,
        answer_s=0.5,
        key=public_key(PUBLISHER_SECRET).hex(),
        follow=True,
    )
}

BUGS: dict[str, dict[str, Removal]] = {
    "updates": {
        "announces the release to new peers": disable("views._on_up"),
        "rejects rollbacks": disable("spreading.trust.is_newer", bool),
    }
}
