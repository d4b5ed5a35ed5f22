"""Gossip averaging: every node learns the mean of all values, with no coordinator.

In ``pairwise`` two nodes replace their values by the mean. In ``push_sum`` a node sends
half of its sum and weight to a peer. ``messages`` has the messages and settings.
"""

from p2pkit.protocols.averaging.messages import PairwiseConfig, PushSumConfig
from p2pkit.protocols.averaging.pairwise import PairwiseAveraging
from p2pkit.protocols.averaging.push_sum import PushSum

__all__ = ["PairwiseAveraging", "PairwiseConfig", "PushSum", "PushSumConfig"]
