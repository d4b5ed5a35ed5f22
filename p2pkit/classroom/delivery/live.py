"""A live show: what the source pays, how late viewers are, and who stalls."""

from __future__ import annotations

from collections.abc import Sequence
from math import inf
from statistics import mean
from typing import Any, Literal

import msgspec

from p2pkit.classroom.delivery.crowd import Crowd
from p2pkit.core import LocalProtocolError, Record
from p2pkit.core.driver import seeded
from p2pkit.protocols.streaming import (
    Buffered,
    Published,
    Stalled,
    Stream,
    StreamConfig,
)

FILLED = 0.99
"""Share of a line that the show may fill: the rest is for framing and the overlay."""

WARM_S = 4
"""Seconds of a trailer in which trees grow; delays are those of the show after it."""


class Show(msgspec.Struct, frozen=True):
    """What became of one show, at the viewers who stayed."""

    copies: float  # all bytes that the source sent, over those of the show
    played: float  # share of the segments that came before their deadline
    delay_s: float  # from the source until a segment can be played, on average
    stalled: int  # viewers whose picture stood still at least once
    leaves: int  # viewers who passed nothing on
    trace: list[Record]

    def __repr__(self) -> str:
        return (
            f"source sends {self.copies:.2f} copies, {self.played:.1%} played, "
            f"delay {self.delay_s:.2f} s, {self.stalled} stalled, {self.leaves} leaves"
        )


def rate_bound(source: float, uploads: Sequence[float]) -> float:
    """Return the bytes a second that no show can exceed on these lines.

    The source has to send each byte once, and what all get, all have to send.

    References
    ----------
    .. [1] R. Kumar, Y. Liu, K. Ross, "Stochastic Fluid Theory for P2P Streaming
       Systems", INFOCOM 2007.

    Examples
    --------
    >>> rate_bound(source=400.0, uploads=[100.0] * 8)
    150.0
    """
    return min(source, (source + sum(uploads)) / len(uploads))


def show(
    viewers: int | Sequence[float] = 8,
    rate: int = 64_000,
    source: float | None = None,
    seconds: int = 10,
    failure: Literal["kill", "pause"] | None = None,
    seed: int = 7,
    **settings: Any,
) -> Show:
    """Stream from one source to all viewers, and return the measurements.

    Parameters
    ----------
    viewers : int or sequence of float
        Each viewer's upload rate in bytes/s; or a number of viewers, each with three
        times `rate`.
    rate, seconds : int
        The stream's bytes per second, and its duration.
    source : float, optional
        The source's upload rate. Default: ten times `rate`.
    failure : {"kill", "pause"}, optional
        The fault injected into a random viewer halfway: a crash, which closes its
        connections; or silence, as in a power failure.
    seed : int
        Same seed, same run.
    **settings
        Those of `StreamConfig`, such as ``way="trees"``.
    """
    uploads = [3.0 * rate] * viewers if isinstance(viewers, int) else list(viewers)
    if len(uploads) <= bool(failure) or rate < 1 or seconds < 1:
        reason = "a show needs a viewer who stays, and a rate and seconds from 1 up"
        raise LocalProtocolError(reason)
    lines = [source or 10.0 * rate, *uploads]
    configs = [StreamConfig.of(**{"upload": FILLED * x} | settings) for x in lines]
    crowd, rng = Crowd(Stream, configs, lines, seed), seeded(seed, "failure")
    camera, *audience = crowd.nodes

    def until_the_end() -> None:
        end = camera.protocol.spreading.playback.needed
        for _ in range(int(configs[0].deadline_s) + 3):
            if any(one.protocol.spreading.playback.needed < end for one in audience):
                crowd.advance(1)

    camera.protocol.film(WARM_S, rate)
    crowd.advance(WARM_S + 0.01)
    until_the_end()
    crowd.trace.clear()
    paid = crowd.sent_bytes()[0]
    gave = {one: one.protocol.spreading.uplink.sent_bytes for one in audience}
    camera.protocol.film(seconds, rate)
    crowd.advance(first_s := seconds // 2 + rng.random())
    if failure:
        getattr(audience.pop(rng.randrange(len(audience))), failure)()
    crowd.advance(seconds - first_s + 0.01)
    until_the_end()
    stayed = {one.name for one in audience}
    born_s = {event.number: at_s for at_s, _, event in crowd.events(Published)}
    delays_s = [
        at_s - born_s[event.number]
        for at_s, name, event in crowd.events(Buffered)
        if name in stayed and event.number in born_s
    ]
    return Show(
        copies=(crowd.sent_bytes()[0] - paid) / (rate * seconds),
        played=len(delays_s) / (len(stayed) * seconds),
        delay_s=mean(delays_s or [inf]),
        stalled=len(stayed & {name for _, name, _ in crowd.events(Stalled)}),
        leaves=sum(x.protocol.spreading.uplink.sent_bytes == gave[x] for x in audience),
        trace=crowd.trace,
    )


def near_bound(
    share: float, source: float, uploads: Sequence[float], **options: Any
) -> Show:
    """Send a show at a share of `rate_bound`, from a source that uses all its line.

    `options` are those of `show`. A short show can hide a lack of upload in its
    deadline: the default of 120 seconds hides 5 % at most. Nodes have twelve
    neighbors here, for among eight a viewer may find only weak ones.
    """
    rate = int(share * rate_bound(source, uploads))
    copies = min(max(1.0, 0.96 * source / rate), 64.0)
    defaults = {"seconds": 120, "copies": copies, "buffer_s": 4.0, "active": 12}
    return show(uploads, rate, source, **defaults | options)
