"""Live streaming: actions, scene and tables, see `core.description`."""

from collections.abc import Iterator

from p2pkit.core.description import (
    Actor,
    Description,
    Drawing,
    Look,
    PanelTable,
    Peer,
    Scene,
    Script,
    expect,
)
from p2pkit.protocols.hyparview.description import views
from p2pkit.protocols.scripts import await_spread
from p2pkit.protocols.useful import of_class
from p2pkit.systems.streaming.protocol.messages import FULL_MASK
from p2pkit.systems.streaming.protocol.node import Stream
from p2pkit.systems.streaming.protocol.playback import Buffered

SEGMENT_BYTES = 16_000
"""Size of one second of the sample stream."""

SOURCE = "live source"
VIEWER = "viewer"
STALLED = "stalled viewer"
COMPLETE = "video segment"
PARTIAL = "segment with missing chunks"


def send_segment(node: Actor, kilobytes: int = SEGMENT_BYTES // 1000) -> Script:
    """Send one more second of video from the source; this node if there is none."""
    stage = node.stage
    nodes = node.stage.alive
    expect(0 < kilobytes <= 1000, f"a segment has 1 to 1000 kB, not {kilobytes}")
    are_sources = yield [peer.apply(_is_source) for peer in nodes]
    source = nodes[are_sources.index(True)] if any(are_sources) else node
    number = yield source.publish(stage.rng.randbytes(1000 * kilobytes))

    def reached() -> set[str]:
        return {
            name for name, event in stage.events(Buffered) if event.number >= number
        }

    viewers = [peer for peer in nodes if peer.index != source.index]
    summary = yield from await_spread(stage, f"segment {number}", reached, viewers)
    return f"{source} streamed segment {number}; {summary} in the audience."


def _is_source(node: Stream) -> bool:
    return bool(node.spreading.secret)


def _look(node: Stream) -> Look:
    """Draw the buffer map of the six newest segments."""
    playback = node.spreading.playback
    buffer = node.spreading.playback.buffer
    masks = [
        buffer[number].mask if number in buffer else 0 for number in buffer.window[-6:]
    ]
    cells = [COMPLETE if mask == FULL_MASK else PARTIAL * bool(mask) for mask in masks]
    color = SOURCE if _is_source(node) else STALLED if playback.is_stalled else VIEWER
    return Look(color, cells=cells)


def _tables(node: Stream) -> Iterator[PanelTable]:
    playback = node.spreading.playback
    row = (
        playback.playhead,
        float(playback.buffer_s),
        float(playback.delay_s),
        playback.stalls,
    )
    titles = "next segment", "buffer (s)", "delay (s)", "stalls"
    yield PanelTable("Playback", titles, [row])
    lately_s = node.ctx.now() - node.config.patience_s
    rows = (
        (Peer(address), peer.sent_s > lately_s, peer.received_s > lately_s)
        for address, peer in node.spreading.peers.items()
    )
    columns = "peer", "we send to it", "it sends to us"
    yield PanelTable("Chunk exchange", columns, rows)
    yield from views(node)


DESCRIPTIONS = {
    Stream: Description(
        topic="Content distribution",
        title="Live streaming",
        summary="The source, n00, sends one segment a second; viewers exchange buffer "
        "maps and pull the chunks they lack from each other before playback needs "
        "them.",
        hints=(
            "Select a viewer: orange arrows come from the peers that send it chunks.",
            "Partition the network: on the far side, buffers drain and viewers stall.",
        ),
        actions=(send_segment,),
        scene=Scene(
            lambda stage: send_segment(stage[0]),
            concurrency=32,
            nodes=12,
            options={"active": 4},
        ),
        drawing=Drawing(
            _look,
            colors={
                SOURCE: "purple",
                VIEWER: "blue",
                STALLED: "red",
                COMPLETE: "green",
                PARTIAL: "yellow",
            },
            edges={"active": "pink", "feeds": "faint"},
            _incoming=("feeds",),
        ),
        tables=_tables,
        useful=of_class("Chunk"),
        colors=("Chunk", "Pull", "Announce", "BufferMap"),
        layout="circle",
        service="p2pkit.systems.streaming.cli:prepare",
    )
}
