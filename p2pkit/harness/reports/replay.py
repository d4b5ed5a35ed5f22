"""The replay of a report on the addresses of its run, which decide a DHT's ids."""

from collections.abc import Set
from html import escape, unescape
from pathlib import Path

import msgspec

import p2pkit
from p2pkit.cluster.processes.addresses import Addresses
from p2pkit.core import Address, LabError, format_address
from p2pkit.harness.trials.trial import Case, Played, Trial
from p2pkit.observe.verdict import Verdict

BEGIN = '<script type="text/plain" id="origin">'
END = "</script>"
VERSION = 2


class _Origin(msgspec.Struct):
    version: int
    p2pkit: str
    addresses: list[Address]


def origin_html(played: Played) -> str:
    """Return the part of a report that stores its versions and addresses."""
    origin = _Origin(VERSION, p2pkit.__version__, list(played.names))
    return BEGIN + escape(msgspec.json.encode(origin).decode()) + END


def read_addresses(page: Path, case: Case) -> set[Address]:
    """Return a report's addresses; version 1 has only those of unusual messages."""
    text = page.read_text(encoding="utf-8", errors="replace")
    _, marker, rest = text.partition(BEGIN)
    if not marker:
        return {source for source, *_ in case.odd}
    try:
        origin = msgspec.json.decode(unescape(rest.partition(END)[0]), type=_Origin)
    except (msgspec.MsgspecError, RecursionError) as error:
        reason = f"the report {page} is damaged ({error}): run the test again"
        raise LabError(reason) from error
    if origin.version > VERSION:
        reason = (
            f"{page} was written by p2pkit {origin.p2pkit:.20}: upgrade to replay it"
        )
        raise LabError(reason)
    return set(origin.addresses)


def on_port(trial: Trial, port: int | None = None) -> Trial:
    """Return a trial on a port; by default on that which all seeds had until 0.4."""
    if port is None and trial.settings.keys() & {"port", "cluster_port"}:
        return trial
    addresses = Addresses(trial.settings.get("addresses") or "own", port, alone=True)
    name = "cluster_port" if hasattr(trial.protocol.Config, "port") else "port"
    return trial.of(trial.protocol, **{name: addresses.port})


def replay(trial: Trial, case: Case, addresses: Set[Address]) -> Played:
    """Replay a case on the addresses of its report; on others it is inconclusive.

    Without any, the run must hold on the seed's addresses and on those of 0.4.
    """
    played = trial.play(case)
    if not trial.is_repeatable or trial.settings.get("carrier") == "real":
        return played
    if not addresses:
        if played.wrong:
            return played
        unseeded = on_port(trial).play(case)
        return unseeded if unseeded.wrong else played
    for port in None, min(port for _, port in addresses):
        if not addresses <= played.names.keys():
            played = on_port(trial, port).play(case)
    if absent := addresses - played.names.keys():
        detail = (
            f"It did not follow the report: no node is at {format_address(min(absent))}"
            ". Give the Trial the addresses= that it had, or run the test again."
        )
        verdict = Verdict("the replay has the report's nodes", 0, 0, detail)
        return played._replace(verdicts=(*played.verdicts, verdict))
    return played


def describe(played: Played) -> str:
    """Return the result of a replay, and whether it lacked messages of its report."""
    unsent = sum(message[:3] not in played.book.sent for message in played.case.odd)
    if played.wrong or not unsent:
        return repr(played)
    return (
        f"{played!r}\nThe replay did not follow the report: it never sent {unsent} of "
        "the messages that were delayed or lost there. To confirm a fix, run the test "
        "without --again."
    )
