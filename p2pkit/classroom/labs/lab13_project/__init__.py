"""Lab 13, the term project: a Mainline DHT node, written from BEP 5 alone."""

from p2pkit.classroom.labs._define import lab_of
from p2pkit.classroom.labs.lab import CLOSED_PACKAGES, opening
from p2pkit.classroom.labs.lab13_project import checks
from p2pkit.classroom.labs.lab13_project.wire import Datagram, Output, draw, spawn

__all__ = ["LAB", "Datagram", "Output", "spawn"]

_UNLOAD = ("p2pkit.protocols.kademlia", "p2pkit.harness.conformance", "bencode2")
"""What the checks import and the sandbox must remove: it would solve the project."""

LAB = lab_of(
    checks,
    "A term project: can your own node join the Mainline DHT?",
    draw,
    closed=(*CLOSED_PACKAGES, "p2pkit.core.libraries", "bencode2"),
)
open = opening(__name__)
