"""Blockchain experiments: models in ``probabilities.py``, full nodes in ``runs.py``."""

from p2pkit.systems.bitcoin.experiments.probabilities import (  # isort: skip
    double_spend_odds, double_spend_probability, double_spend_rate, fork_odds,
    fork_probability, nakamoto_odds, nakamoto_probability, selfish_rate,
    selfish_revenue,
)  # fmt: skip
from p2pkit.systems.bitcoin.experiments.runs import (  # isort: skip
    Regtest, double_spend, eclipse, fee_market, fork_rate, majority, propagation, race,
    selfish_mining,
)  # fmt: skip

__all__ = [
    "Regtest", "double_spend", "double_spend_odds", "double_spend_probability",
    "double_spend_rate", "eclipse", "fee_market", "fork_odds", "fork_probability",
    "fork_rate", "majority", "nakamoto_odds", "nakamoto_probability", "propagation",
    "race", "selfish_mining", "selfish_rate", "selfish_revenue",
]  # fmt: skip
