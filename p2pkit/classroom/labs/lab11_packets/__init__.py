"""Lab 11, packets with scapy: dissect a protocol, spoof it, detect and defend."""

from p2pkit.classroom.labs._define import lab_of
from p2pkit.classroom.labs.lab import CLOSED_PACKAGES, opening
from p2pkit.classroom.labs.lab11_packets import checks, codec
from p2pkit.classroom.labs.lab11_packets.traffic import own_capture, runnable
from p2pkit.classroom.labs.lab11_packets.wire import Node, PexProtocol, Retry, draw

__all__ = ["LAB", "Node", "PexProtocol", "Retry", "own_capture", "runnable"]

LAB = lab_of(
    checks,
    "Packets with scapy: how do you stop a node from attacking a stranger?",
    draw,
    closed=(*CLOSED_PACKAGES, codec.__name__),
    libraries=("p2pkit.observe.capture.layers.offline", "scapy.all"),
)
open = opening(__name__)
