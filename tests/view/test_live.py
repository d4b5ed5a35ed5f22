"""Without an interactive front end, `watch` shows one static picture, same API."""

import json
import re
import sys
from types import SimpleNamespace

import pytest

from p2pkit import Cluster
from p2pkit.core import LocalProtocolError
from p2pkit.protocols import Rumor
from p2pkit.view import still, watch
from p2pkit.view.frontends import detection, live_view
from p2pkit.view.frontends.detection import has_front_end
from tests.view.headless import run_notebook


def test_watching_a_graph_gives_a_static_picture(overlay, lookup):
    view = watch(overlay, path=lookup)

    assert view.still().svg() == still(overlay, path=lookup).svg()
    assert view.url is None
    assert "as a still" in repr(view)


def test_static_view_exposes_settings_as_attributes(overlay):
    view = watch(overlay, color_by="in-degree")

    view.size_by = "degree"

    assert (view.color_by, view.size_by, view.kinds) == ("in-degree", "degree", None)
    assert (
        view.still().svg()
        == still(overlay, color_by="in-degree", size_by="degree").svg()
    )


@pytest.mark.parametrize(
    ("settings", "said"),
    [
        ({"color_by": "mood"}, "color_by cannot be 'mood': say one of state, load"),
        ({"size_by": "state"}, "say None, or one of load"),
        ({"paused": 1}, "say True or False"),
        ({"kinds": "bucket"}, "a list of kinds"),
        ({"zoom": 2}, "no setting 'zoom'; it has color_by"),
        ({"where": "moon"}, "say auto, cell, browser or still"),
    ],
)
def test_invalid_setting_raises_with_the_valid_choices(settings, said, overlay):
    class Living:
        def frames(self, marks_hz):
            raise AssertionError

    with pytest.raises(LocalProtocolError, match=said):
        watch(Living(), **settings)


def test_view_saves_pictures_and_rejects_other_extensions(overlay, tmp_path):
    view = watch(overlay)

    assert view.save(tmp_path / "a.svg").read_text().startswith("<svg")
    assert view.save(tmp_path / "a.png").read_bytes().startswith(b"\x89PNG")
    with pytest.raises(LocalProtocolError, match=r"should end in \.html"):
        view.save(tmp_path / "a.gif")


def test_without_anywidget_notebook_gets_a_picture_and_a_warning(monkeypatch):
    shell = SimpleNamespace(user_ns={"__vsc_ipynb_file__": "a.ipynb"})
    monkeypatch.setattr(detection, "notebook_shell", lambda: shell)
    monkeypatch.setattr(live_view, "notebook_shell", lambda: shell)
    monkeypatch.setitem(sys.modules, "anywidget", None)
    with Cluster(Rumor, nodes=4, carrier="virtual", seed=7) as cluster:
        with pytest.warns(UserWarning, match="a still picture.*install.* anywidget"):
            view = watch(cluster, show=False)

        assert view.widget is None
        assert view.still().svg() == still(cluster).svg()


def test_view_rejects_unknown_attributes(overlay):
    with pytest.raises(AttributeError, match="no attribute 'zoom'"):
        _ = watch(overlay).zoom


@pytest.mark.slow
def test_headless_notebook_gets_pictures_and_no_other_output():
    book = run_notebook(
        "from p2pkit import Cluster, watch\n"
        "from p2pkit.core import Finished\n"
        "from p2pkit.protocols import Kademlia\n"
        "cluster = Cluster(Kademlia, nodes=6, carrier='virtual', seed=7,"
        " progress='none').start();",
        "view = watch(cluster, color_by='degree')",
        "cluster[1].lookup(cluster[4].id);",
        "view.play(cluster.trace.of(Finished)[-1]);",
        "view.freeze()\ncluster.close()",
    )

    kinds = [
        [next(iter(one.get("data", {one.output_type: 0}))) for one in cell.outputs]
        for cell in book.cells
    ]
    assert kinds == [[], ["text/html"], [], ["text/html"], []]
    shown = book.cells[1].outputs[0]["data"]["text/plain"]
    assert shown == "<LiveView of 6 Kademlia nodes, as a still>"


@pytest.mark.slow
def test_headless_notebook_stores_the_last_call_of_a_closed_cluster():
    book = run_notebook(
        "from p2pkit import Cluster, watch\n"
        "from p2pkit.protocols import Kademlia\n"
        "with Cluster(Kademlia, 6, processes=1, seed=7, progress='none') as cluster:\n"
        "    watch(cluster.wait_ready())\n"
        "    cluster[3].put(b'tea')"
    )

    [output] = book.cells[0].outputs
    assert re.match(
        r'<img alt="n03\S+ put .* returned key', output["data"]["text/html"]
    )


@pytest.mark.slow
@pytest.mark.parametrize("where", ["still", "cell"])
def test_a_view_keeps_its_call_when_a_later_cell_watches_the_cluster(where):
    book = run_notebook(
        "from p2pkit import Cluster, watch\n"
        "from p2pkit.protocols import Kademlia\n"
        "cluster = Cluster(Kademlia, 12, k=2, carrier='virtual', seed=7,"
        " progress='none')\n"
        f"watch(cluster.wait_ready(), where={where!r})\n"
        "key = cluster[3].put(b'tea')",
        f"watch(cluster, where={where!r})\n"
        f"watch(cluster, where={where!r})\n"
        "cluster[5].lookup(key);",
        "cluster.close()",
    )

    pictures = [
        output["data"]["text/html"] for cell in book.cells for output in cell.outputs
    ]
    callers = [re.search(r'alt="(n\d\d)', picture)[1] for picture in pictures]
    assert callers == ["n03", "n05", "n05"]


@pytest.mark.slow
def test_watch_displays_once_wherever_it_is_called_in_a_cell():
    draw = "import networkx as nx\nfrom p2pkit import watch\ng = nx.DiGraph([(1, 2)])\n"
    book = run_notebook(draw + "w = watch(g)\n0", "watch(g)", "w")

    pictures = [
        sum("text/html" in output.get("data", {}) for output in cell.outputs)
        for cell in book.cells
    ]
    assert pictures == [1, 1, 1]


@pytest.mark.slow
def test_recordings_folder_saves_each_view_as_a_page(tmp_path, monkeypatch):
    monkeypatch.setenv("P2PKIT_RECORDINGS", str(tmp_path / "recordings"))
    book = run_notebook(
        "from p2pkit import Cluster, watch\n"
        "from p2pkit.core import Finished\n"
        "from p2pkit.protocols import Kademlia\n"
        "a, b = (Cluster(Kademlia, 6, carrier='virtual', seed=7, progress='none')"
        " for _ in 'ab')\n"
        "a[1].lookup(5);",
        "watch(a, path=a.trace.of(Finished)[-1])",
        "watch(b)",  # it is still open when the kernel ends
        "for one in a, b:\n    one.advance(1)\n    one.kill(2)\na.close()",
    )

    for cell, has_path in zip(book.cells[1:3], (True, False), strict=True):
        [output] = cell.outputs
        source = re.search(r'<iframe .*src="(.*?)"', output["data"]["text/html"])[1]
        page = (tmp_path / source).read_text("utf-8")
        opening = json.loads(re.search(r'id="opening">(.*)</script>', page)[1])
        first, *later = opening["film"]
        assert opening["settings"]["at_s"] == first["at_s"]
        assert {node["state"] for node in first["nodes"]} == {"alive"}
        assert "dead" in {node["state"] for one in later for node in one["nodes"]}
        assert bool(opening["play"]["hops"]) is has_path


class Shell:
    """The parts of a kernel's shell that tell which request it is running."""

    def __init__(self, request):
        self.user_ns, self.request = {}, request

    def get_parent(self):
        return self.request


@pytest.mark.parametrize(
    ("first", "expected"),
    [
        pytest.param({"metadata": {"cellId": "a"}}, True, id="JupyterLab"),
        pytest.param({"content": {"allow_stdin": True}}, True, id="nbclassic"),
        pytest.param({"msg_type": "comm_msg"}, True, id="callback"),
        pytest.param({"content": {"allow_stdin": False}}, False, id="nbclient"),
    ],
)
def test_front_end_is_remembered_outside_a_request(first, expected):
    shell = Shell(first)
    assert has_front_end(shell) is expected

    shell.request = {}
    assert has_front_end(shell) is expected


@pytest.mark.parametrize(
    ("msg_id", "allow_stdin", "expected"),
    [
        pytest.param("s_41_1", True, "browser", id="console"),
        pytest.param("9f3c", True, "cell", id="nbclassic"),
        pytest.param("s_41_1", False, "still", id="nbclient"),
    ],
)
def test_a_console_gets_a_page(msg_id, allow_stdin, expected, monkeypatch):
    pytest.importorskip("anywidget")
    header = {"session": "s", "msg_id": msg_id}
    shell = Shell({"header": header, "content": {"allow_stdin": allow_stdin}})
    monkeypatch.setattr(detection, "notebook_shell", lambda: shell)

    assert detection.resolve_where("auto") == expected
