"""The trial of Bitcoin and its seeded bugs, for `p2pkit.harness.zoo`."""

from collections.abc import Generator
from contextlib import suppress
from typing import Any

from p2pkit.core import RequestTimeout
from p2pkit.faults.link import MAX_LATENCY_S
from p2pkit.harness.faults.chaos import Chaos
from p2pkit.harness.trials.seeded_bugs import Removal, disable
from p2pkit.harness.trials.trial import Trial
from p2pkit.observe.verdict import Verdict
from p2pkit.systems.bitcoin.protocol import COIN, Bitcoin


def _check_ledger(run: Any) -> Verdict:
    """Check that after one more block all nodes agree on the tip and coin supply."""
    owners = [node.wallet_address() for node in run.alive]
    with suppress(RequestTimeout):
        run[0].mine()
    run.advance(2 * MAX_LATENCY_S)
    tip = run[0].tip()
    books = [
        (node.tip(), sum(node.balance(owner, 1) for owner in owners))
        for node in run.alive
    ]
    right = books.count((tip, 50 * COIN * tip.height))
    detail = f"Heights and satoshis are {[(top.height, sat) for top, sat in books]}."
    return Verdict(
        "all nodes agree on the chain and its coins", right, len(books), detail
    )


def _mine_and_pay(rng: Any) -> Generator[Any, Any]:
    while (own := (yield "wallet_address")).outcome != "ok":
        pass  # the node may be down
    while True:
        yield "mine" if rng.random() < 0.6 else ("pay", own.result, COIN)


WHOLE = {
    "bitcoin": Trial(
        Bitcoin,
        _mine_and_pay,
        [_check_ledger],
        nodes=4,
        rate_hz=3.0,
        lasts_s=10.0,
        chaos=Chaos(kill=1, cut=2, lasts_s=9.0),
        topology="ring",
        maturity=1,
    )
}

BUGS: dict[str, dict[str, Removal]] = {
    "bitcoin": {
        "follows the most work": disable("chain._reorganize", lambda _: ([], [])),
        "rolls coins back": disable("chain.coins.disconnect"),
        "requests missed blocks": disable("download.request_chain"),
        "relays blocks": disable("relay.announce", lambda *_, **__: None),
        "reconnects to lost peers": disable("joining._on_redial"),
    }
}
