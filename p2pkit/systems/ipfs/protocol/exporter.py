"""The exporter: resolves paths, lists folders and reads byte ranges from a DAG.

What it shows: reading part of the content needs only the blocks on the path to it, and
these are its Merkle proof. Each traversal yields a CID before it reads the block, so a
node can fetch it if it is missing, and a gateway can send it along.

Source: the UnixFS specification.
Read next: ``hamt.py``.
"""

from collections.abc import Generator, Iterator, Sequence
from itertools import count

from p2pkit.systems.ipfs.protocol.cid import Cid, ContentError, parse_path
from p2pkit.systems.ipfs.protocol.dag import Blocks, DagSize, NotFound, measure
from p2pkit.systems.ipfs.protocol.hamt import label_bytes, slot
from p2pkit.systems.ipfs.protocol.importer import Tree
from p2pkit.systems.ipfs.protocol.unixfs import Kind, Link, decode_name, encode_name


def extract(path: Cid | str, blocks: Blocks) -> Tree:
    """Return the file, folder or symlink target at a CID or ``CID/path``."""

    def unfold(cid: Cid) -> Tree:
        if blocks.node(cid).is_folder:
            return {name: unfold(child) for name, child in entries(blocks, cid).items()}
        return b"".join(step for step in read(blocks, cid) if isinstance(step, bytes))

    *_, target = resolve(blocks, *parse_path(path))
    measure(blocks, target)
    return unfold(target)


def read(
    blocks: Blocks, root: Cid, start: int = 0, end: int | None = None
) -> Iterator[Cid | bytes]:
    """Yield a file's bytes in ``[start, end)``, and the CIDs of the blocks used."""
    yield root
    size = blocks.node(root).size
    links = 0
    end = size if end is None else end
    todo = [(root, 0, size, 0)]
    while todo:
        cid, offset, size, depth = todo.pop()
        if depth:
            yield cid
        node = blocks.node(cid)
        links += len(node.links)
        DagSize(0, links, depth).require_bounded(root)
        if node.is_folder or node.size != size:
            reason = (
                f"{root} is refused: {cid} is not the {size:,} bytes that it claims"
            )
            raise ContentError(reason)
        yield node.data[max(0, start - offset) : max(0, end - offset)]
        offset += size
        for link, part in zip(node.links[::-1], node.sizes[::-1], strict=True):
            offset -= part
            if (offset < end and offset + part > start) or (
                not part and start <= offset <= end
            ):
                todo.append((link.cid, offset, part, depth + 1))


def scan(blocks: Blocks, root: Cid) -> Iterator[Cid | Link]:
    """Yield the entries of a folder, and the CIDs of the blocks that list them."""
    todo = [root]
    links = 0
    while todo:
        yield (cid := todo.pop())
        node = blocks.node(cid)
        links += len(node.links)
        DagSize(links=links).require_bounded(root)
        if node.kind is Kind.SHARD:
            skip = label_bytes(node.fanout)
            inside = [link._replace(name=link.name[skip:]) for link in node.links]
            yield from (link for link in inside if link.name)
            todo += [link.cid for link in reversed(inside) if not link.name]
        elif node.kind is Kind.FOLDER and cid == root:
            yield from node.links
        else:
            reason = f"{root} is refused: {cid} is no part of a folder"
            raise ContentError(reason)


def entries(blocks: Blocks, folder: Cid) -> dict[str, Cid]:
    """Return a folder's entries by name, rejecting unsafe or duplicate names."""
    links = [step for step in scan(blocks, folder) if isinstance(step, Link)]
    by_name = {decode_name(link.name): link.cid for link in links}
    if len(by_name) < len(links):
        reason = f"{folder} is refused: two of its entries have the same name"
        raise ContentError(reason)
    return by_name


def resolve(blocks: Blocks, cid: Cid, names: Sequence[str]) -> Iterator[Cid]:
    """Yield the CIDs along a path, ending with its target."""
    for name in names:
        cid = yield from _look_up(blocks, cid, name)
    yield cid


def _look_up(blocks: Blocks, folder: Cid, name: str) -> Generator[Cid, None, Cid]:
    cid = folder
    wanted = encode_name(name)
    for level in count():
        yield cid
        node = blocks.node(cid)
        # If names are duplicated, the first entry wins.
        links = {link.name: link.cid for link in node.links[::-1] if node.is_folder}
        label = slot(wanted, level, node.fanout) if node.kind is Kind.SHARD else b""
        if label + wanted in links:
            return links[label + wanted]
        if not label or label not in links:
            break
        cid = links[label]
    reason = f"there is no {name!r} in {folder}"
    raise NotFound(reason)
