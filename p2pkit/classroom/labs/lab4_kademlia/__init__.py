"""Lab 4, Kademlia: finding the nodes closest to a key with few requests."""

from p2pkit.classroom.labs._define import lab_of
from p2pkit.classroom.labs.lab import opening
from p2pkit.classroom.labs.lab4_kademlia import checks
from p2pkit.classroom.labs.lab4_kademlia.peer import KademliaProtocol, Node
from p2pkit.classroom.labs.lab4_kademlia.wire import (
    Config,
    Ended,
    FindNode,
    FindValue,
    Nodes,
    Parameters,
    Ping,
    Pong,
    Store,
    Value,
    draw,
)

__all__ = [
    "LAB", "Config", "Ended", "FindNode", "FindValue", "KademliaProtocol", "Node",
    "Nodes", "Parameters", "Ping", "Pong", "Store", "Value",
]  # fmt: skip

LAB = lab_of(
    checks,
    "Kademlia: how does a node find the closest of millions by asking a few?",
    draw,
)
open = opening(__name__)
