"""When a later cell watches its cluster, a view goes on and its cell stays as it is."""

import re

import pytest

from tests.view.headless import run_notebook

pytestmark = pytest.mark.slow

SETUP = """
from p2pkit import Cluster, watch
from p2pkit.protocols import Chord

cluster = Cluster(Chord, 8, carrier="virtual", seed=7, progress="none").wait_ready()

def tell(view):
    network = view.to_pyvis()
    [first] = (edge for edge in network.edges if edge["id"] == "step-1")
    print(sum(name[0] == "n" for name in network.get_nodes()), first["from"])
"""


def printed(book):
    outputs = (output for cell in book.cells for output in cell.outputs)
    return "".join(output.get("text", "") for output in outputs).splitlines()


def callers(book):
    """Return the node whose call each picture in the notebook shows."""
    outputs = (output for cell in book.cells for output in cell.outputs)
    pictures = (output["data"]["text/html"] for output in outputs if "data" in output)
    return [re.search(r'alt="(n\d\d)', picture)[1] for picture in pictures]


@pytest.mark.parametrize("where", ["still", "cell"])
def test_an_earlier_view_follows_its_cluster_until_it_is_closed(where, tmp_path):
    page = tmp_path / "run.html"
    book = run_notebook(
        SETUP,
        f"view = watch(cluster, where={where!r})\nkey = cluster[1].put(b'tea')",
        f"other = watch(cluster, where={where!r})\ncluster[2].get(key);",
        "other.freeze()\ncluster.add(2)\ncluster.advance(20)\ncluster[9].get(key);",
        f"tell(view)\nview.save({str(page)!r})\nmoment_s = cluster.now()",
        "cluster.advance(1)\ncluster.add(1)\ncluster.rewind(moment_s)",
        "cluster[5].put(b'milk')\ntell(view)",
        "cluster.add(2)\ncluster.advance(20)\ncluster[11].put(b'sugar');",
        "cluster.close()",
        "tell(view)\nview.freeze();",
    )

    assert printed(book) == ["10 n09", "10 n05", "12 n11"]
    assert '"name":"n09"' in page.read_text("utf-8")
    assert callers(book) == ["n01", "n02"]


@pytest.mark.parametrize("where", ["still", "cell"])
def test_views_cost_nothing_once_unused_and_can_be_shown_again(where):
    book = run_notebook(
        SETUP,
        f"kept = watch(cluster, where={where!r})\nkey = cluster[1].put(b'tea')",
        f"view = watch(cluster, where={where!r})\ncluster[2].put(b'milk');",
        f"view = watch(cluster, where={where!r})\ncluster[3].put(b'sugar');",
        "view.freeze()\nkept.show()\ncluster[4].put(b'lemon');",
        "kept.freeze();",
        "watching = cluster.run.watching\n"
        "print(watching.is_active, len(watching.operations.viewers))",
    )

    assert callers(book) == ["n01", "n02", "n03", "n04"]
    assert printed(book) == ["False 0"]
