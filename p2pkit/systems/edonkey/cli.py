"""`p2pkit node edonkey`, and `p2pkit get` of an ``ed2k://`` link."""

import json
import secrets
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, suppress
from math import inf
from pathlib import Path
from typing import Any

from tqdm import tqdm

from p2pkit import core
from p2pkit.cli.guard import say, warn
from p2pkit.cli.node import NAME, NodePlan, Service, require_loopback, run_loop
from p2pkit.core import Address, LocalProtocolError, Operation, P2PError, parse_address
from p2pkit.net import Network
from p2pkit.net.node import NetNode
from p2pkit.systems._downloads import describe_rename, safe_name
from p2pkit.systems.edonkey import protocol, service
from p2pkit.systems.edonkey.protocol.files import File
from p2pkit.systems.edonkey.protocol.messages import high_id


def prepare(plan: NodePlan, *, share: Sequence[Path] = ()) -> Service:
    """Hash the files; return a service that shares them and prints their links."""
    if share and not plan.bootstrap and plan.config.role != "peer":
        reason = (
            "sharing needs a server: start `p2pkit node ed2k-server` and add "
            "--bootstrap HOST:PORT, or add --set role=peer to serve without one"
        )
        raise LocalProtocolError(reason)
    paths = service.files_in(share)
    files = [service.hash_file(path, plan.config.part_bytes) for path in paths]
    if share and not files:
        reason = f"there is no file to share in {', '.join(map(str, share))}"
        raise LocalProtocolError(reason)

    @asynccontextmanager
    async def sharing(node: NetNode) -> AsyncIterator[dict[str, Any]]:
        peer: protocol.Edonkey = node.protocol
        for file in files:
            peer.add_file(file)
        if files:
            with suppress(P2PError):  # `p2pkit node` reports a failed login
                await node.network.run(peer.session.joined, inf)
        is_direct = not plan.bootstrap and node.me.address[0] != "0.0.0.0"
        for file in files:
            link = file.link._replace(sources=(node.me.address,) if is_direct else ())
            say(json.dumps({"event": "sharing", "link": str(link)}))
        yield {}

    return sharing


def run_get(
    what: str,
    folder: Path,
    peers: Sequence[str],
    bootstrap: Sequence[str],
    *,
    outside: bool,
) -> None:
    """Download a link into a folder, keeping the verified parts of earlier runs."""
    link = protocol.Ed2kLink.parse(what)
    servers = [parse_address(server) for server in bootstrap]
    sources = [*link.sources, *map(parse_address, peers)]
    for address in (*servers, *sources):
        high_id(address[0])  # refuses IPv6
        require_loopback(address, outside=outside)
    path = folder / safe_name(link.name)
    if path.name != link.name:
        warn(describe_rename(link.name, path.name))
    fetched = 0
    if not service.has_content(path, link):
        if not servers and not sources:
            reason = (
                f"the link names no source of {link.name!r}: add --bootstrap with a "
                "server's HOST:PORT, or --peer with a peer's"
            )
            raise LocalProtocolError(reason)
        with service.open_part_file(link, folder) as file:
            fetched = run_loop(lambda: _fetch(file, servers, sources, outside=outside))
    fields = {"link": str(link), "path": str(path), "bytes": link.size_bytes}
    say(json.dumps({"event": "complete", **fields, "fetched": fetched}))


async def _fetch(
    file: File, servers: Sequence[Address], sources: Sequence[Address], *, outside: bool
) -> int:
    """Complete a file; return the number of bytes that came from the network."""
    fetched = 0
    ended = Operation[None]("get")

    def on_record(record: core.Record) -> None:
        nonlocal fetched
        match event := record.event:
            case protocol.PartVerified():
                bar.update(event.size_bytes)
                fetched += event.size_bytes if event.source else 0
            case protocol.PartCorrupt():
                fetched += len(file.span(event.part))
                sender = core.format_address(event.source)
                warn(f"part {event.part} from {sender} is corrupt, and is discarded")
            case protocol.Queued():
                warn(f"waiting for an upload slot; sources asked: {event.sources}")
            case core.Crashed():
                ended.fail(P2PError(event.sentence("the node")))

    def on_login(login: Operation[int]) -> None:
        if login.error and sources:
            warn(str(login.error))
        elif login.error:
            ended.fail(login.error)

    listen = "0.0.0.0" if outside else "127.0.0.1", 0
    network = Network(seed=secrets.randbits(256), on_record=on_record, outside=outside)
    size = file.link.size_bytes
    config = protocol.EdonkeyConfig(role="peer")
    bar = tqdm(desc="getting", total=size, unit="B", unit_scale=True, disable=None)
    with bar:
        async with network:
            node = network.add(NAME, protocol.Edonkey, listen, config=config)
            node.protocol.bootstrap(servers).then(on_login)
            done = node.protocol.add_file(file, sources)
            done.then(lambda x: ended.fail(x.error) if x.error else ended.finish(None))
            await network.run(ended, inf)  # a download has its own time limits
    return fetched
