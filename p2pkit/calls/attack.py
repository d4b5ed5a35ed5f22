"""What injected packets cost their sender, and what they made nodes send in answer.

An *answer* is any message that such a packet causes to be sent to its source address.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence

from msgspec import Struct

from p2pkit.calls.summary import CallMessage, CallSummary
from p2pkit.calls.summary_text import some_names
from p2pkit.core.value_text import counted


class Attack(Struct, frozen=True):
    """The traffic of packets from `Cluster.forge` or `Cluster.send_packet`.

    Sizes are those on the wire, with Ethernet, IP and UDP or TCP headers.

    Attributes
    ----------
    sent_bytes : int
        The size of those packets.
    reflected_bytes : int
        The size of the answers that reached the nodes whose addresses they claimed.
    sentence : str
        Who sent what in whose name, what was dropped, and who received the answers.
    """

    sent_bytes: int
    reflected_bytes: int
    sentence: str

    @property
    def amplification(self) -> float:
        """The bytes that were reflected for each byte sent."""
        return self.reflected_bytes / self.sent_bytes if self.sent_bytes else 0.0


def attack_of(summaries: Iterable[CallSummary]) -> Attack | None:
    """Return the sum of those summaries that are attacks; None if there are none."""
    attacks = [summary for summary in summaries if summary.is_attack]
    if not attacks:
        return None
    sender = attacks[0].origin
    messages = [message for summary in attacks for message in summary.messages]
    injected = [message for message in messages if message.claimed]
    if not injected:
        return Attack(0, 0, f"The {sender} sent raw packets.")
    is_estimate = any(summary.cost.is_estimate for summary in attacks)
    about = "about " if is_estimate else ""
    sent_bytes = sum(message.wire_bytes for message in injected)
    reflected, returned = _arrived_answers(messages, sender)
    reflected_bytes = sum(answer.arrived_bytes for answer in reflected)

    clauses = [f"The {sender} sent {_packets(injected, about)}{_claim(injected)}"]
    clauses += _drops(messages)
    if reflected:
        victims = _names(answer.target for answer in reflected)
        factor = f"an amplification of {reflected_bytes / sent_bytes:,.2f}"
        clauses.append(f"{victims} received {_answers(reflected, about)}, {factor}")
    if returned:
        clauses.append(f"{_answers(returned, about)} went back to the {sender}")
    if not (reflected or returned):
        clauses.append("no answer arrived")
    clauses += _side_effects(messages, about)
    ending = "." if all(summary.is_complete for summary in attacks) else " so far."
    return Attack(sent_bytes, reflected_bytes, "; ".join(clauses) + ending)


def _arrived_answers(
    messages: Sequence[CallMessage], sender: str
) -> tuple[list[CallMessage], list[CallMessage]]:
    """Return the answers that reached a node, and those that went to the attacker."""
    answers = [sent for sent in messages if sent.is_answer and sent.arrived_bytes]
    reflected = [answer for answer in answers if answer.target != sender]
    returned = [answer for answer in answers if answer.target == sender]
    return reflected, returned


def _names(names: Iterable[str]) -> str:
    return some_names(sorted(set(names)))


def _packets(injected: Sequence[CallMessage], about: str) -> str:
    kinds = {message.kind for message in injected}
    noun = f"{min(kinds)} message" if len(kinds) == 1 else "message"
    size = counted(sum(message.wire_bytes for message in injected), "byte")
    targets = _names(message.target for message in injected)
    return f"{counted(len(injected), noun)} ({about}{size}) to {targets}"


def _claim(injected: Sequence[CallMessage]) -> str:
    claimed = {sent.claimed for sent in injected if sent.claimed != sent.source}
    if not claimed:
        return " from its own address"
    addresses = "address" if len(claimed) == 1 else "addresses"
    return f", claiming the {addresses} of {_names(claimed)}"


def _answers(answers: Sequence[CallMessage], about: str) -> str:
    size = counted(sum(answer.arrived_bytes for answer in answers), "byte")
    return f"{counted(len(answers), 'answer')} ({about}{size})"


def _drops(messages: Sequence[CallMessage]) -> Iterator[str]:
    """Yield who dropped how many messages, for each reason."""
    dropped = [message for message in messages if message.refusal]
    for reason, count in Counter(message.refusal for message in dropped).items():
        nodes = _names(sent.target for sent in dropped if sent.refusal == reason)
        yield f"{nodes} dropped {counted(count, 'message')} ({reason})"


def _side_effects(messages: Sequence[CallMessage], about: str) -> Iterator[str]:
    """Yield what nodes sent besides the answers, and how many messages were lost."""
    if others := [sent for sent in messages if not (sent.claimed or sent.is_answer)]:
        size = counted(sum(message.wire_bytes for message in others), "byte")
        yield f"nodes sent {counted(len(others), 'other message')} ({about}{size})"
    if lost := sum(sent.role == "lost" and not sent.refusal for sent in messages):
        yield f"{counted(lost, 'message')} did not arrive"
