"""SWIM: group membership and failure detection, with memberlist's wire format.

Read in this order:

- Membership state: ``messages``, ``members``, ``updates`` (applying an update),
  ``refutation`` (refuting a suspicion).
- Failure detection: ``detector``, ``health``.
- Spreading updates: ``dissemination``, ``sync``. ``node`` combines them.
- The wire format: ``bodies``, ``memberlist``, ``wire``.

``serf`` adds events and queries on top. ``heartbeats`` is the naive alternative.
"""

from p2pkit.protocols.swim.heartbeats import Heartbeats
from p2pkit.protocols.swim.messages import SwimConfig
from p2pkit.protocols.swim.node import Swim
from p2pkit.protocols.swim.serf import Serf

__all__ = ["Heartbeats", "Serf", "Swim", "SwimConfig"]
