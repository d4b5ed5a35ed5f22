"""Software updates: actions, scene and tables, see `core.description`."""

from collections.abc import Iterator

from p2pkit.core.description import (
    Actor,
    Chart,
    Description,
    Drawing,
    Look,
    Overview,
    PanelTable,
    Scene,
    Script,
    Stage,
    Trail,
    expect,
)
from p2pkit.core.libraries import public_key
from p2pkit.protocols.hyparview.description import SMALL_VIEWS, views
from p2pkit.protocols.scripts import await_spread
from p2pkit.protocols.useful import of_class
from p2pkit.systems.updates.protocol.fetching import Fetched
from p2pkit.systems.updates.protocol.node import Updates

SECRET = bytes(32)
"""The publisher's key in the scene; it protects nothing."""

PACKAGE_BYTES = 200_000

PUBLISHER = "publisher"
CURRENT = "has the signed release"
FETCHING = "downloading it"
OUTDATED = "on an older version"
BLOCK = "verified block"
FIRST = "sent its first block"
MAX_CELLS = 16


def share(node: Actor, name: str = "hello.whl") -> Script:
    """Offer a package from this node."""
    yield node.share(name, node.stage.rng.randbytes(PACKAGE_BYTES))
    return f"{node} offers {name}."


def release(stage: Stage, name: str = "tool.whl") -> Script:
    """Have the publisher, n00, sign a new version; wait until every node has it."""
    node = stage[0]
    is_ours = stage.config.key == public_key(SECRET).hex()
    expect(is_ours, "only the publisher can sign here: call release(secret) in Python")
    yield from share(node, name)
    version = yield node.release(SECRET)

    def reached() -> set[str]:
        return {node.name} | {
            receiver for receiver, event in stage.events(Fetched) if event.name == name
        }

    summary = yield from await_spread(stage, f"version {version}", reached)
    return f"{node} released {name} as version {version}; {summary}."


def refresh(node: Actor) -> Script:
    """Refresh the list of available packages."""
    names = yield node.refresh()
    return f"{node} knows of {', '.join(names) or 'no packages'}."


def _look(node: Updates) -> Look:
    """Draw the version, and the blocks held of its last package."""
    depot = node.spreading
    trust = node.spreading.trust
    cells = []
    for entry in list(trust.files.values())[-1:]:
        held = depot.held(entry.id)
        shown = range(min(len(entry.blocks), MAX_CELLS))
        cells = [BLOCK if index in held else "" for index in shown]
    if trust.files and set(trust.files.values()) <= set(depot.directory.shared):
        badge = f"signed v{trust.version}"
        return Look(PUBLISHER, badge, cells=cells, data=trust.version)
    color = CURRENT if all(map(depot.has, trust.files.values())) else FETCHING
    return Look(color, f"v{trust.version}", cells=cells, data=trust.version)


def _combine(overview: Overview) -> dict[str, Look]:
    newest = max(1, *(look.data or 0 for look in overview.looks.values()))
    fetched = {
        record.node: record.event
        for record in overview.records
        if type(record.event) is Fetched
    }
    looks = {}
    for name, look in overview.looks.items():
        if look.data != newest:
            looks[name] = look._replace(color=OUTDATED, cells=[""] * len(look.cells))
        elif look.color == CURRENT and name in fetched:
            first = fetched[name].senders[:1]
            looks[name] = look._replace(
                trails=[Trail((sender, name), "", FIRST) for sender in first]
            )
    return looks


def _tables(node: Updates) -> Iterator[PanelTable]:
    depot = node.spreading
    rows = (
        (name, entry.size, f"{len(depot.held(entry.id))} of {len(entry.blocks)}")
        for name, entry in depot.trust.files.items()
    )
    title = f"Packages of version {depot.trust.version}"
    yield PanelTable(title, ("name", "bytes", "blocks held"), rows)
    yield from views(node)


DESCRIPTIONS = {
    Updates: Description(
        topic="Content distribution",
        title="Software updates",
        summary="The publisher, n00, signs a release; machines verify the signature "
        "and fetch its blocks from each other, not all from the publisher.",
        hints=(
            "Kill n05, wait for a release, and restart it: it catches up.",
            "Pause the workload, release a package, and follow its blocks.",
        ),
        actions=(release, refresh, share),
        scene=Scene(
            lambda stage: release(stage, "app.whl"),
            period_s=4.0,
            latency_s=0.15,
            edges=("active",),
            concurrency=1,
            nodes=8,
            options={**SMALL_VIEWS, "key": public_key(SECRET).hex(), "follow": True},
        ),
        layout="circle",
        drawing=Drawing(
            _look,
            Chart("Rollout of each software update"),
            colors={
                PUBLISHER: "purple",
                CURRENT: "green",
                FETCHING: "yellow",
                OUTDATED: "gray",
                BLOCK: "blue",
                FIRST: "orange",
            },
            edges={"active": "faint", "passive": "selected"},
            combine=_combine,
            is_state=True,
        ),
        tables=_tables,
        useful=of_class("Block", "Release"),
        colors=("Block", "GetBlock", "Release", "Want"),
        service="p2pkit.systems.updates.cli:prepare",
    )
}
