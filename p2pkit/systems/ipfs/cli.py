"""`p2pkit node ipfs`, and `p2pkit get` of a CID or a CAR file."""

import json
import secrets
import tempfile
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager, contextmanager
from functools import partial
from math import inf
from pathlib import Path
from typing import Any

from tqdm import tqdm

from p2pkit import core
from p2pkit.cli.guard import say, warn
from p2pkit.cli.node import (
    NAME,
    NodePlan,
    Service,
    loopback_for,
    require_loopback,
    run_loop,
)
from p2pkit.core import Address, Operation, Record
from p2pkit.net import Network
from p2pkit.net.node import NetNode
from p2pkit.runtime.files import user_path
from p2pkit.systems._downloads import describe_rename, lock_download, safe_name
from p2pkit.systems.ipfs.gateway import answer
from p2pkit.systems.ipfs.protocol import BlockReceived, Blocks, Cid, Ipfs, import_car
from p2pkit.systems.ipfs.protocol.cid import ContentError, parse_path
from p2pkit.systems.ipfs.protocol.libp2p.identity import Multiaddress
from p2pkit.systems.ipfs.protocol.unixfs import decode_name, encode_name
from p2pkit.systems.ipfs.service import add_path, has_cid, open_blocks, write_path
from p2pkit.systems.web import start_server


def prepare(
    plan: NodePlan,
    *,
    share: Sequence[Path] = (),
    gateway: Address | None = None,
    state: Path | None = None,
) -> Service:
    """Import a file or folder; return a service that shares it.

    Blocks are kept in the folder `state`, else in a temporary file.
    """
    if len(share) > 1:
        reason = "a node shares one root: put the files into one folder"
        raise core.LocalProtocolError(reason)
    if state and share and state.resolve().is_relative_to(share[0].resolve()):
        reason = f"{state} lies in what is shared: choose another --state"
        raise core.LocalProtocolError(reason)
    line = {"event": "sharing"}
    with ExitStack() as opening:
        folder = state or Path(tempfile.gettempdir())
        name = "blocks.car" if state else ""
        blocks = opening.enter_context(open_blocks(folder, name))
        if share:
            line["cid"] = str(add_path(share[0].resolve(), blocks, plan.config.profile))
        opened = opening.pop_all()

    @asynccontextmanager
    async def sharing(node: NetNode) -> AsyncIterator[dict[str, Any]]:
        async with AsyncExitStack() as stack:
            stack.enter_context(opened)
            node.protocol.blocks = blocks
            line["multiaddress"] = node.protocol.multiaddress()
            if gateway:
                handler = partial(answer, node)
                line["gateway"] = await start_server(stack, gateway, handler)
            yield line

    return sharing


def run_get(
    what: str,
    folder: Path,
    peers: Sequence[str],
    bootstrap: Sequence[str],
    *,
    outside: bool,
) -> None:
    """Download a CID into a folder, resuming an earlier attempt, or unpack a CAR."""
    if what.lower().endswith(".car") and not (peers or bootstrap):
        with user_path(what).open("rb") as file, open_blocks(folder) as stored:
            for root in import_car(file, stored):
                write_path(root, stored, folder / str(root), warn)
                _report(root, folder / str(root), 0)
        return
    root, names = parse_path(what)
    contacts = [Multiaddress.parse(address) for address in (*peers, *bootstrap)]
    if not contacts:
        reason = f"no peer was given to fetch {root} from: add --peer MULTIADDRESS"
        raise core.LocalProtocolError(reason)
    for contact in contacts:
        require_loopback(contact.address, outside=outside)
    name = decode_name(encode_name(names[-1] if names else str(root)))
    path = folder / safe_name(name)
    if path.name != name:
        warn(describe_rename(name, path.name))
    if not names and has_cid(path, root):
        _report(root, path, 0)
        return
    folder.mkdir(parents=True, exist_ok=True)
    part = folder / f"{root}.part"
    with lock_download(part), _resumable_store(part) as blocks:
        before = blocks.size_bytes
        cid = run_loop(lambda: _fetch(what, blocks, contacts, outside=outside))
        write_path(cid, blocks, path, warn)
    _report(cid, path, blocks.size_bytes - before)


@contextmanager
def _resumable_store(part: Path) -> Iterator[Blocks]:
    """Open a block store whose file is kept only if a retry can resume from it."""
    blocks = None
    try:
        with open_blocks(part.parent, part.name) as blocks:
            yield blocks
    except BaseException as error:
        is_refused = type(error) is ContentError  # not a missing block or full disk
        if blocks is not None and (is_refused or len(blocks) == 0):
            part.unlink(missing_ok=True)
        raise
    part.unlink(missing_ok=True)


async def _fetch(
    what: str, blocks: Blocks, contacts: Sequence[Multiaddress], *, outside: bool
) -> Cid:
    def on_record(record: Record) -> None:
        if isinstance(record.event, BlockReceived):
            bar.update(record.event.size_bytes)
        elif isinstance(record.event, core.Crashed):
            fetched.fail(core.P2PError(record.event.sentence("the node")))

    def on_dialed(dial: Operation[str]) -> None:
        if dial.error and all(attempt.error for attempt in dials):
            fetched.fail(dial.error)
        elif dial.error and not fetched.done:
            warn(str(dial.error))

    listen = loopback_for([contact.address for contact in contacts])
    if outside:
        listen = "::" if ":" in listen[0] else "0.0.0.0", 0
    network = Network(seed=secrets.randbits(256), on_record=on_record, outside=outside)
    with tqdm(desc="getting", unit="B", unit_scale=True, disable=None) as bar:
        async with network:
            ipfs: Ipfs = network.add(NAME, Ipfs, listen).protocol
            ipfs.blocks = blocks
            fetched = ipfs.fetch(what)
            dials = [ipfs.connect(str(contact)) for contact in contacts]
            for dial in dials:
                dial.then(on_dialed)
            return Cid.parse(await network.run(fetched, inf))  # has its own timeouts


def _report(cid: Cid, path: Path, fetched_bytes: int) -> None:
    inside = [] if path.is_symlink() else [path, *path.rglob("*")]
    size = sum(x.stat().st_size for x in inside if x.is_file() and not x.is_symlink())
    fields = {"cid": str(cid), "path": str(path), "bytes": size}
    say(json.dumps({"event": "complete", **fields, "fetched": fetched_bytes}))
