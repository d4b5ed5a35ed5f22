"""The listings run on sockets, in a capture and in the view, also when pasted."""

import linecache

import pytest

from p2pkit import Cluster, Packets, watch
from p2pkit.classroom import listing
from p2pkit.protocols import PROTOCOLS
from tests.support.sizes import large
from tests.support.strict_log import STRICT_LOG

pytestmark = [pytest.mark.sockets, pytest.mark.slow, STRICT_LOG]

NODES = 8

HAS_TRAILS = "(view) => view.drawing.living.some(([, look]) => look.trails?.length)"
LOOKS = "(view) => JSON.stringify(view.drawing.living)"


def put_and_get(cluster):
    key = cluster[0].put(b"hello")
    assert [node.get(key) for node in cluster] == [b"hello"] * NODES
    assert cluster[1].lookup(key)


def publish(cluster):
    rumor = cluster[0].publish(b"hello")
    cluster.wait_until(lambda _: sum(node.knows(rumor) for node in cluster) > 2)


def search(cluster):
    cluster[5].share("song.mp3")
    assert [hit.address for hit in cluster[0].search("song")] == [cluster[5].address]


# By file: what to do, message types that this sends, and a category of its drawing.
USES = {
    "kademlia": (put_and_get, {"FindNode", "Store", "Answer"}, "looks up"),
    "chord": (put_and_get, {"FindSuccessor", "Store", "Fetch"}, "looks up"),
    "rumor": (publish, {"Tell"}, "told"),
    "flooding": (search, {"Query", "QueryHit"}, "has seen the query"),
    "random_walk": (search, {"Query", "QueryHit"}, "reached"),
}


def registered(file):
    return PROTOCOLS[f"textbook-{file.replace('_', '-')}"]


def start(protocol):
    return Cluster(protocol, NODES, processes=2, seed=7, progress="none")


@pytest.mark.parametrize("file", USES)
@pytest.mark.essential
def test_runs_in_two_processes_and_its_capture_names_every_message(file, tmp_path):
    use, types, _ = USES[file]
    with start(registered(file)) as cluster:
        cluster.wait_ready()
        with cluster.capture(tmp_path / "run.pcapng"):
            use(cluster)

    packets = Packets.open(tmp_path / "run.pcapng")

    own = {one.__name__ for one in registered(file).codec.types}
    assert types <= set(packets.messages().type) <= own
    assert packets[0].lastlayer().name.split()[-1] in own


def pasted(file, old, new):
    """Return a listing's class after its text, with one change, has run as a cell."""
    text = str(listing(f"textbook.{file}"))
    assert text.count(old) == 1
    text, name = text.replace(old, new), f"<cell {file}>"
    linecache.cache[name] = (len(text), None, text.splitlines(keepends=True), name)
    cell = {"__name__": "__main__"}
    exec(compile(text, name, "exec"), cell)
    return cell[registered(file).__name__]


def copies_stored(cluster):
    states = [node.inspect() for node in cluster]
    return sum(len(one.get("positions", [one])[0]["items"]) for one in states)


def finds_by_one_word(cluster):
    return bool(cluster[0].search("song and dance", wait_s=3.0))


# A line of each listing, its replacement, and what only the changed copy does.
CHANGES = {
    "kademlia": ("k: int = 8", "k: int = 3", lambda it: copies_stored(it) == 3),
    "chord": (
        "holders = successors[: self.config.replicas]",
        "holders = successors[:2]",
        lambda it: copies_stored(it) == 2,
    ),
    "rumor": (
        "rumor = sha1(body).digest()",
        "rumor = body",
        lambda it: it[0].knows(b"hello"),
    ),
    "flooding": ("wanted <= set(", "wanted & set(", finds_by_one_word),
    "random_walk": ("wanted <= set(", "wanted & set(", finds_by_one_word),
}


@pytest.mark.browser
@pytest.mark.parametrize("file", [x if x == "kademlia" else large(x) for x in USES])
def test_a_pasted_and_changed_listing_runs_with_its_picture(file, visitor):
    (use, _, category), (old, new, is_changed) = USES[file], CHANGES[file]
    with (
        start(pasted(file, old, new)) as cluster,
        watch(cluster.wait_ready(), where="browser", show=False) as view,
    ):
        visitor.open(view.url)
        use(cluster)

        visitor.until(HAS_TRAILS)
        assert category in visitor.evaluate(LOOKS)
        assert is_changed(cluster)
        assert visitor.errors == []
