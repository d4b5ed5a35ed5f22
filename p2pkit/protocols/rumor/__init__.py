"""Rumor mongering as Demers et al. describe and measure it, and naive gossip.

``mongering`` is the protocol, ``interest`` decides when a node stops spreading a rumor,
and ``naive`` is the version to compare with. ``messages`` has the messages, events and
settings of both.
"""

from p2pkit.protocols.rumor.messages import (
    Cooled,
    Learned,
    NaiveConfig,
    RumorConfig,
    rumor_id,
)
from p2pkit.protocols.rumor.mongering import Rumor
from p2pkit.protocols.rumor.naive import NaiveGossip

__all__ = [
    "Cooled", "Learned", "NaiveConfig", "NaiveGossip", "Rumor", "RumorConfig",
    "rumor_id",
]  # fmt: skip
