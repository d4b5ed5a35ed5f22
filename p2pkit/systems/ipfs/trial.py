"""The trial of IPFS and its seeded bugs, for `p2pkit.harness.zoo`."""

from typing import Any

from p2pkit.harness.faults.chaos import Chaos
from p2pkit.harness.trials.seeded_bugs import Removal, disable, random_value
from p2pkit.harness.trials.trial import Trial
from p2pkit.observe.verdict import Verdict
from p2pkit.systems.ipfs.protocol import Ipfs


def _check_content(run: Any) -> Verdict:
    """Check that every node can fetch all content that any node has added."""
    if not any(call.outcome == "ok" for call in run.history):
        run[0].add({"a": b"last"})  # otherwise there is nothing to check
    adds = [call for call in run.history if call.verb == "add" and call.outcome == "ok"]
    pairs = [(node, add) for node in range(len(run)) for add in adds]
    asked = [(node, "get", (add.result,)) for node, add in pairs]
    got = zip(run.call_many(asked, return_errors=True), pairs, strict=True)
    wrong = [content for content, (_, add) in got if content != add.args[0]]
    detail = f"One node received: {wrong[0]}" if wrong else ""
    return Verdict(
        "added content can be retrieved", len(pairs) - len(wrong), len(pairs), detail
    )


WHOLE = {
    "ipfs": Trial(
        Ipfs,
        {"add": lambda rng: ({"a": random_value(rng), "b": {"c": random_value(rng)}},)},
        [_check_content],
        rate_hz=0.5,
        lasts_s=10.0,
        chaos=Chaos(kill=2, cut=2, lasts_s=9.0),
    )
}

BUGS: dict[str, dict[str, Removal]] = {
    "ipfs": {
        "reconnects": disable("_redial"),
        "keeps its blocks": disable("restore"),
        "handles block presence": disable("wants.on_presence"),
    }
}
