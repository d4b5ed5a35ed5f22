"""Vivaldi: network coordinates whose distances predict round-trip times.

``coordinate`` has the coordinates, their distance and the update rule. ``node`` chooses
the peers to probe and has the wire format.
"""

from p2pkit.protocols.vivaldi.coordinate import (
    Coordinate,
    Position,
    VivaldiConfig,
    distance_s,
)
from p2pkit.protocols.vivaldi.node import Vivaldi

__all__ = ["Coordinate", "Position", "Vivaldi", "VivaldiConfig", "distance_s"]
