"""Live streaming experiments: source upload cost, viewer delay, and stalls."""

from collections.abc import Sequence
from math import inf
from statistics import mean
from typing import Any, Literal

import msgspec

from p2pkit.classroom.experiments.crowd import UploadNetwork
from p2pkit.core import LocalProtocolError, Record
from p2pkit.core.driver import seeded
from p2pkit.systems.streaming.protocol import (
    Buffered,
    Published,
    Stalled,
    Stream,
    StreamConfig,
)

MAX_UTILIZATION = 0.99
"""Share of a link that the stream may use; the rest is for framing and the overlay."""

WARM_UP_S = 4
"""Seconds of warm-up streaming in which trees form; not included in the results."""


class Show(msgspec.Struct, frozen=True):
    """The measurements of one stream, at the viewers that did not fail."""

    copies: float  # bytes sent by the source, divided by the stream size
    played: float  # share of the segments that arrived before their deadline
    delay_s: float  # mean time from publication until a segment is playable
    stalled: int  # viewers whose playback stalled at least once
    leaves: int  # viewers that forwarded nothing
    trace: list[Record]

    def __repr__(self) -> str:
        return (
            f"source sends {self.copies:.2f} copies, {self.played:.1%} played, "
            f"delay {self.delay_s:.2f} s, {self.stalled} stalled, {self.leaves} leaves"
        )


def rate_bound(source: float, uploads: Sequence[float]) -> float:
    """Return the maximum stream rate, in bytes/s, for these upload rates.

    The source has to send each byte once, and total upload must cover total download.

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
        The random seed.
    **settings
        Fields of `StreamConfig`, such as ``way="trees"``.
    """
    uploads = [3.0 * rate] * viewers if isinstance(viewers, int) else list(viewers)
    if len(uploads) <= bool(failure) or rate < 1 or seconds < 1:
        reason = "a show needs a viewer who stays, and a rate and seconds from 1 up"
        raise LocalProtocolError(reason)
    lines = [source or 10.0 * rate, *uploads]
    configs = [
        StreamConfig.of(**{"upload": MAX_UTILIZATION * rate_limit, **settings})
        for rate_limit in lines
    ]
    crowd = UploadNetwork(Stream, configs, lines, seed)
    rng = seeded(seed, "failure")
    camera, *audience = crowd.nodes

    def until_the_end() -> None:
        end = camera.protocol.spreading.playback.playhead
        for _ in range(int(configs[0].deadline_s) + 3):
            if any(
                viewer.protocol.spreading.playback.playhead < end for viewer in audience
            ):
                crowd.advance(1)

    camera.protocol.film(WARM_UP_S, rate)
    crowd.advance(WARM_UP_S + 0.01)
    until_the_end()
    crowd.trace.clear()
    source_before = crowd.sent_bytes()[0]
    sent_before = {
        viewer: viewer.protocol.spreading.uplink.sent_bytes for viewer in audience
    }
    camera.protocol.film(seconds, rate)
    crowd.advance(first_s := seconds // 2 + rng.random())
    if failure:
        getattr(audience.pop(rng.randrange(len(audience))), failure)()
    crowd.advance(seconds - first_s + 0.01)
    until_the_end()
    stayed = {viewer.name for viewer in audience}
    published_s = {event.number: at_s for at_s, _, event in crowd.events(Published)}
    delays_s = [
        at_s - published_s[event.number]
        for at_s, name, event in crowd.events(Buffered)
        if name in stayed and event.number in published_s
    ]
    return Show(
        copies=(crowd.sent_bytes()[0] - source_before) / (rate * seconds),
        played=len(delays_s) / (len(stayed) * seconds),
        delay_s=mean(delays_s or [inf]),
        stalled=len(stayed & {name for _, name, _ in crowd.events(Stalled)}),
        leaves=sum(
            viewer.protocol.spreading.uplink.sent_bytes == sent_before[viewer]
            for viewer in audience
        ),
        trace=crowd.trace,
    )


def near_bound(
    share: float, source: float, uploads: Sequence[float], **options: Any
) -> Show:
    """Stream at a fraction of `rate_bound`, with the source using its full upload.

    `options` are those of `show`. In a short stream the playback deadline can hide an
    upload deficit: at most 5% with the default of 120 seconds. Nodes have twelve
    neighbors here, because with eight a viewer may get only slow ones.
    """
    rate = int(share * rate_bound(source, uploads))
    copies = min(max(1.0, 0.96 * source / rate), 64.0)
    defaults = {"seconds": 120, "copies": copies, "buffer_s": 4.0, "active": 12}
    options = defaults | options
    return show(uploads, rate, source, **options)
