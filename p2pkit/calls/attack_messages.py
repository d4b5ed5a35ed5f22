"""Adds to the messages of an attack what a call's lack: claims, answers and drops."""

from collections.abc import Mapping
from typing import TYPE_CHECKING

from p2pkit.calls.joined_log import LoggedMessage
from p2pkit.calls.summary import CallMessage

if TYPE_CHECKING:
    from p2pkit.cluster.control.run import ClusterRun


def mark_attack(
    run: ClusterRun,
    call_messages: Mapping[LoggedMessage, CallMessage],
    parents: Mapping[LoggedMessage, LoggedMessage | None],
) -> None:
    """Fill in the fields for an attack, and make its answers a part of the route.

    `call_messages` has the summary's version of each message, with every parent listed
    before its children.
    """
    owners: dict[LoggedMessage | None, str] = {None: ""}  # of the address at its root
    for message, marked in call_messages.items():
        if source := message.sent.claimed:
            marked.claimed = run.frame_builder.names.find(source) or message.source
        owners[message] = marked.claimed or owners[parents[message]]
        marked.is_answer = not marked.claimed and message.target == owners[message]
        marked.is_forward |= marked.is_answer or bool(marked.claimed)
        if not marked.is_answer:  # a victim has received even what it drops
            marked.refusal = message.refusal
        elif message.addressed:  # the attacker is on its chain of causes already
            marked.hop += 1
