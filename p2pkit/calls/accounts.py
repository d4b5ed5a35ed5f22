"""Computes the bytes of messages from their sizes, as where there is no capture."""

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING

from p2pkit.calls.joined_log import LoggedMessage
from p2pkit.calls.packets import costs_of
from p2pkit.calls.summary import HEADERS, OVERHEAD, PARTS, WASTE, Account, CallMessage
from p2pkit.observe.capture.encapsulation import FRAMING, PAYLOAD

if TYPE_CHECKING:
    from p2pkit.cluster.control.run import ClusterRun

_AFTER_THE_WIRE = "no listener", "receive buffer full"
"""The reasons for a loss at the receiver; any other keeps a message off the wire."""


def copies_on_wire(message: LoggedMessage) -> int:
    """Return how often a message was on the wire: not at all if a fault dropped it."""
    copies = len(message.sent.delays_s)
    for loss in message.losses:
        copies -= loss.kind not in _AFTER_THE_WIRE
    return max(0, copies)


def account_of(
    run: ClusterRun, by_logged: Mapping[LoggedMessage, CallMessage]
) -> Account:
    """Return the packets and bytes of these messages; for TCP, an estimate.

    It also gives each `CallMessage` its size.
    """
    account = Account(parts=dict.fromkeys(PARTS, 0))
    parts = account.parts
    costs = costs_of(run, (message.carried() for message in by_logged))
    for (message, call_message), cost in zip(by_logged.items(), costs, strict=True):
        wire_bytes = call_message.wire_bytes = cost.wire_bytes
        call_message.arrived_bytes = wire_bytes * len(message.receipts)
        account.is_estimate |= "TCP" in cost.layers
        copies = copies_on_wire(message)
        if not copies:
            account.dropped_bytes += wire_bytes
            continue
        payload_bytes = cost.layers[PAYLOAD]
        framing_bytes = cost.layers.get(FRAMING, 0)
        account.packets += copies * cost.packets
        account.duplicated_bytes += (copies - 1) * wire_bytes
        parts[call_message.part] += payload_bytes
        parts[WASTE] += (copies - 1) * payload_bytes
        parts[OVERHEAD] += copies * framing_bytes
        parts[HEADERS] += copies * (wire_bytes - payload_bytes - framing_bytes)
    return account


def total_of(accounts: Iterable[Account]) -> Account:
    """Return the sum of some accounts."""
    total = Account(parts=dict.fromkeys(PARTS, 0))
    for account in accounts:
        total.packets += account.packets
        total.dropped_bytes += account.dropped_bytes
        total.duplicated_bytes += account.duplicated_bytes
        total.is_estimate |= account.is_estimate
        for part, size_bytes in account.parts.items():
            total.parts[part] += size_bytes
    return total
