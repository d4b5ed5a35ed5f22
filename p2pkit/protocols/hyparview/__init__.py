"""HyParView: membership with partial views that survives mass failures.

``node`` has the active and passive views, shuffling, and broadcast by flooding (the
``plumtree`` package is more efficient). ``joining`` and ``repair`` keep
the overlay connected. ``messages`` has the messages and settings.
"""

from p2pkit.protocols.hyparview.messages import HyParViewConfig
from p2pkit.protocols.hyparview.node import HyParView

__all__ = ["HyParView", "HyParViewConfig"]
