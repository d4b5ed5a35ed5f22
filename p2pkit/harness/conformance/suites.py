"""Apply the rules of a protocol to one node."""

import socket
from collections.abc import Callable, Iterator
from typing import Any

from p2pkit.core import (
    Address,
    LocalProtocolError,
    RequestTimeout,
    format_address,
)
from p2pkit.harness.conformance.gnutella import GNUTELLA, ServentPeer
from p2pkit.harness.conformance.kademlia import KRPC, KrpcPeer
from p2pkit.harness.conformance.rules import (
    Deviation,
    Found,
    NotObserved,
    Rule,
)
from p2pkit.harness.conformance.swim import SWIM, SwimPeer
from p2pkit.harness.conformance.udp_client import TIMEOUT_S, Line
from p2pkit.net.node import allow_long_datagrams, is_allowed_ip


def conform(protocol: str, address: Address) -> Iterator[Found]:
    """Yield the behavior of the node at an address for each rule of its protocol.

    Raises `RequestTimeout` if no node answers, and `LocalProtocolError` for an address
    outside this machine's loopback, because some messages are deliberately invalid.
    """
    if protocol not in SUITES:
        reason = f"no conformance tests for {protocol!r}: choose {', '.join(SUITES)}"
        raise LocalProtocolError(reason)
    if not is_allowed_ip(address[0], outside=False):
        reason = (
            f"{format_address(address)} is not on this machine's loopback, and some "
            "messages are deliberately invalid: run the node on this machine"
        )
        raise LocalProtocolError(reason)
    make_peer, rules = SUITES[protocol]
    family = socket.AF_INET6 if ":" in address[0] else socket.AF_INET
    with socket.socket(family, socket.SOCK_DGRAM) as asker:
        allow_long_datagrams(asker)
        asker.connect(address)
        asker.settimeout(TIMEOUT_S)
        peer = make_peer(Line(address, asker))
        for rule in rules:
            try:
                rule.ask(peer)
            except Deviation as found:
                yield Found(rule, str(found), not isinstance(found, NotObserved))
            except RequestTimeout:
                if rule is rules[0]:
                    raise
                yield Found(rule, "no answer")
            except OSError as error:
                yield Found(rule, str(error))
            else:
                yield Found(rule)


SUITES: dict[str, tuple[Callable[[Line], Any], list[Rule]]] = {
    "kademlia": (KrpcPeer, KRPC),
    "swim": (SwimPeer, SWIM),
    "gnutella": (ServentPeer, GNUTELLA),
}
"""The client class and the rules of each protocol that can be tested."""
