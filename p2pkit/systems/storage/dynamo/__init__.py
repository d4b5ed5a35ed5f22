"""Dynamo: a replicated key-value store with tunable consistency.

Read ``versions`` for vector clocks and siblings, ``quorum`` for N, R and W,
``coordinator`` for get, put and read repair, ``replica`` for hinted handoff, and
``merkle`` for anti-entropy. ``node`` has the public methods, ``messages`` the settings.
"""

from p2pkit.systems.storage.dynamo.messages import DynamoConfig, Reading
from p2pkit.systems.storage.dynamo.node import Dynamo

__all__ = ["Dynamo", "DynamoConfig", "Reading"]
