"""`read_topology` returns the saved graph, or raises an error naming the cause."""

import gzip
import json
import random
import re
from itertools import permutations

import networkx as nx
import numpy as np
import pandas as pd
import pytest

from p2pkit.core import P2PError
from p2pkit.observe import read_topology
from p2pkit.observe.inputs import MAX_FILE_BYTES
from p2pkit.observe.inputs.readers import read_links
from p2pkit.observe.inputs.tables import MAX_ROWS

CLEAN = [("ann", "bob"), ("bob", "cid")]
RECORDS = [{"source": a, "target": b} for a, b in CLEAN]
NODES = [{"id": name} for name in ("ann", "bob", "cid")]


@pytest.fixture
def read(tmp_path):
    def read(content, **options):
        path = tmp_path / "graph"
        path.write_bytes(content if isinstance(content, bytes) else content.encode())
        return read_topology(path, **options)

    return read


def edges(graph):
    return {frozenset(map(str, edge)) for edge in nx.Graph(graph).edges}


@pytest.mark.parametrize(
    "text",
    [
        "ann bob\nbob cid",
        "ann\tbob\r\nbob\tcid\r\n",
        "ann, bob\nbob, cid\n\n",
        "ann;bob;0,5\nbob;cid;1,5\n",
        "ann bob 0,5\nbob cid 1,5\n",
        "# who knows whom\n% in May\nann bob # old friends\n// new:\nbob cid\n",
        "ann,bob # old friends\nbob,cid",
        "source,target\nann,bob\n,,\nbob,cid\nsource,target",
        "Id;Source;Target;Weight\n0;ann;bob;1\n1;bob;cid;3",
        ",src_ip,dst_ip\n0,ann,bob\n1,bob,cid",
        ",who,whom\n0,ann,bob\n1,bob,cid",
        "who,whom,ms\nann,bob,3\nbob,cid,4",
        "peer_a,peer_b\nann,bob\nbob,cid",
        "sep=;\nOur lab;;\nExported: today\n\nkind;to;from\nx;bob;ann\ny;cid;bob",
        "# time src dst\n17 ann bob\n18 bob cid",
        "| from | to |\n|---|---|\n| ann | bob |\n| bob | cid |",
        "ann bob {}\nbob cid {'weight': 3, 'since': 2001}\n",
        '["ann", "bob"]\n["bob", "cid"]',
        "# columns: (source, target) (lat, lon)\nann\tbob\t(1, 2)\nbob\tcid\t(3, 4)",
        "ann -> bob\nbob -> cid",
        '"ann" "bob"\n"bob" "cid"',
        "ann ann\nann bob\nbob cid\nbob cid\n",
        "ann bob\nbob ann cid\ncid",
        "ann: bob\nbob: ann, cid",
        "ann: [bob]\nbob: [ann, cid]\ncid: []",
        'node,neighbors\nann,bob\nbob,"ann,cid"',
        ",ann,bob,cid\nann,0,0.5,0\nbob,0.5,0,2\ncid,0,2,0",
        "ann,bob,cid\n0,1,0\n1,0,1\n0,1,0",
        "*Vertices 3\n1 ann\n2 bob\n3 cid\n*Arcs\n1 2\n*Edges\n2 3",
        "ann bob\nbob cid".encode("utf-16"),
        "ann bob\nbob cid".encode("utf-16-le"),
        gzip.compress("ann bob\nbob cid".encode("utf-8-sig"), mtime=0),
        *map(
            json.dumps,
            [
                CLEAN,
                RECORDS,
                {"edges": CLEAN},
                {"nodes": NODES, "edges": [{"from": a, "to": b} for a, b in CLEAN]},
                {"nodes": [{"name": one["id"]} for one in NODES],
                 "links": [{"source": 0, "target": 1}, {"source": 1, "target": 2}]},
                {"elements": [{"data": one} for one in NODES + RECORDS]},
                {"src": "c1", "body": {"topology": {"ann": ["bob"], "bob": ["cid"]}}},
                [{"id": "ann", "peers": ["bob"]}, {"id": "bob", "peers": ["cid"]}],
            ],
        ),
        "\n".join(map(json.dumps, RECORDS)),
    ],
)  # fmt: skip
def test_every_input_format_gives_the_same_graph(read, text):
    graph = read(text)

    assert list(graph) == ["ann", "bob", "cid"]
    assert edges(graph) == edges(CLEAN)


@pytest.mark.parametrize(
    "name", ["Room #1", "New York", "Lee, Ann", "{x}", "O'Neil", "#x"]
)
def test_quoted_csv_names_are_preserved(read, name):
    frame = pd.DataFrame([("hub", name), ("hub", "b")], columns=["source", "target"])

    assert list(read(frame.to_csv(index=False))) == ["hub", name, "b"]


def serializations(graph):
    table, matrix = nx.to_pandas_edgelist(graph), nx.to_pandas_adjacency(graph)
    odd = table.set_axis(["left one", "right one", "ms"], axis=1)
    lists = nx.to_dict_of_lists(graph)
    yield from (table.to_csv(), table.to_csv(sep="\t", index=False), table.to_string())
    yield from (table.to_json(), table.to_json(orient="split"), odd.to_csv())
    yield from (matrix.to_csv(), matrix.to_string(), matrix.to_csv(index=False))
    yield "\n".join(nx.generate_edgelist(graph))
    yield "\n".join(nx.generate_adjlist(graph))
    yield "\n".join(nx.generate_graphml(graph))
    yield "\n".join(nx.generate_gml(graph))
    yield "\n".join(" ".join(map(str, (a, *others))) for a, others in lists.items())
    yield table.to_csv(header=False)
    yield table.to_csv(header=False, index=False)
    yield table[["weight", "source", "target"]].to_csv(header=False, index=False)
    for write in (nx.node_link_data, nx.adjacency_data, nx.cytoscape_data):
        yield json.dumps(write(graph))
    yield json.dumps(nx.to_dict_of_dicts(graph))


@pytest.mark.slow
@pytest.mark.parametrize("name", [int, "10.0.0.{}".format])
@pytest.mark.parametrize("seed", range(8))
def test_library_output_is_read_correctly_or_rejected(read, name, seed):
    rng = random.Random(seed)
    shapes = [nx.path_graph(5), nx.star_graph(4), nx.complete_graph(4)]
    shapes += [nx.cycle_graph(4), nx.petersen_graph(), nx.balanced_tree(2, 2)]
    graph = shapes[seed] if seed < 6 else nx.barabasi_albert_graph(20, 2, seed)
    graph = nx.relabel_nodes(graph, name)
    for edge in graph.edges.values():
        edge["weight"] = (
            rng.randrange(100, 999) / 7 if seed % 2 else rng.randrange(20, 99)
        )
    refused = 0
    for text in serializations(graph):
        try:
            assert edges(read(text)) == edges(graph), text
        except P2PError as error:
            assert re.search("format=|header=|no edge", str(error))  # noqa: PT017
            refused += 1
    assert refused <= 5


@pytest.mark.parametrize(
    ("text", "options", "expected"),
    [
        ("who,whom\na,b\nb,c", {"header": True}, "ab bc"),
        ("a b\nc d\nd e", {"header": False}, "ab cd de"),
        ("0 1 2\n1 3 4\n2 5 6", {"format": "adjacency"}, "01 02 13 14 25 26"),
        ("0 1 2\n1 3 4\n2 5 6", {"format": "edges"}, "01 13 25"),
        ("0,a,b\n1,b,c\n2,c,d", {"columns": (1, 2)}, "ab bc cd"),
        ("n,x,y\n7,a,b\n8,b,c", {"columns": ("x", "y")}, "ab bc"),
        ("0 2 0\n0 0 3\n0 0 0", {"format": "matrix"}, "01 12"),
        ("4 3\n1 2 9\n2 3 9\n3 4 9", {"header": True}, "12 23 34"),
        ("3 2\n0 1\n1 2", {"header": True}, "01 12"),
        ('{"h": ["a", "b"]}', {"format": "adjacency"}, "ha hb"),
        ('[{"x": "a", "y": "b"}]', {"columns": ("x", "y")}, "ab"),
        ("[[1,3],[0,2],[1,3],[0,2]]", {"format": "adjacency"}, "01 12 23 03"),
    ],
)
def test_ambiguous_topology_file_requires_an_explicit_option(
    read, text, options, expected
):
    with pytest.raises(ValueError, match=f"{next(iter(options))}="):
        read(text)

    assert edges(read(text, **options)) == set(map(frozenset, expected.split()))


@pytest.mark.parametrize(
    "text",
    [
        "u v w\n1 2 9\n2 3 9\n3 4 9",
        "%%MatrixMarket matrix coordinate pattern symmetric\n4 4 3\n2 1\n3 2\n4 3",
        "1.000000e+00 2.000000e+00\n2.000000e+00 3.000000e+00\n3.0 4.0",
    ],
)
def test_reads_numbered_nodes(read, text):
    assert edges(read(text)) == edges(nx.path_graph([1, 2, 3, 4]))


@pytest.mark.parametrize(
    ("content", "cause"),
    [
        ("a b\n\nb c\nc\nd e", r"line 4 \('c'\) lacks one end"),
        ("source,target\na,b\nb,NaN", "'NaN' in line 3 .* missing value"),
        ("source,target\n1,2\n2,3\n3,4\nTotal,9", "line 5 .* does not look like"),
        ('a,b\nb,"a,c"\nc,b', "looks like a list of nodes"),
        ('source,target\na,"b\nb,c', "line 2 opens a quote"),
        ("source,target\na,#b\n#b,c", "line 3 may be a comment"),
        ("No,A,B\n1,1,2\n2,2,3\n3,3,4\n4,1,4", r"\nor: .*columns=\(1, 2\)"),
        ("1 A\n2 B\n#\n1 2", "declare nodes"),
        ("ann bob\nbob cid\n2 edges", "line 3 .* does not look like"),
        ("source,target\na,b;c\nb,d", "looks like a list of nodes"),
        ("source,target,connected\na,b,1\nb,c,0", "denies some edges"),
        ('{"0": [0, 1, 0], "1": [1, 0, 1], "2": [0, 1, 0]}', "repeat"),
        ('[["who", "whom"], ["a", "b"], ["b", "c"]]', "may be a header"),
        ("id,label\n1,ann\n2,bob", "no name is in both columns"),
        ("```\nann bob\nbob cid\n```", r"line 1 \('```'\) lacks one end"),
        ("('ann', 'bob')\n('bob', 'cid')", "line 1 .* lacks one end"),
        ('("ann", "bob")\n("ann", "cid")', "for one end of an edge"),
        ("Our lab\nann: bob\nbob: cid", "line 1 has no colon"),
        ("Lab\nann\tbob\nbob\tann\tcid\ncid", r"\nor: line 1 .* may be a title"),
        ("from,to,km\nPortland, OR,Reno,3\nReno,Erie,4", "more values than the header"),
        ("from,to\na,b\nb,c\nGrand Total,c", "line 4 .* does not look like"),
        ("# nothing\n", "there is no edge"),
        ("graph G {\n  ann -- bob;\n}", "DOT is not read"),
        ("<graphml><graph></graphml>", "mismatched tag"),
        ('{"nodes": [{"id": "a"}], "edges": [["a", "b"]]}', "which the nodes lack"),
        ('{"name": "lab", "size": 3}', "not a list of neighbors"),
        ('[{"source": "a", "target": ', "not valid JSON"),
        (b"\xe9 a\nb c", "save it as UTF-8"),
        (gzip.compress(bytes(257) + b"ustar", mtime=0), "tar archive"),
        pytest.param(
            "[" * 100_000 + "]" * 100_000, "nested too deeply", id="deep JSON"
        ),
        pytest.param("graph [" + "a [" * 9000, "nested too deeply", id="deep GML"),
        pytest.param("a b\n" * 2 * MAX_ROWS, "the limit is 500,000 rows", id="rows"),
    ],
)
def test_errors_name_the_file_and_the_cause(read, content, cause):
    with pytest.raises(
        P2PError, match=f"cannot read .*graph as a topology: (?s:.*){cause}"
    ):
        read(content)


@pytest.mark.slow
def test_small_numeric_edge_lists_are_never_misread():
    pairs = list(permutations(range(4), 2))
    for links in (*permutations(pairs, 2), *permutations(pairs, 3)):
        try:
            found = read_links("\n".join(f"{a} {b}" for a, b in links))[1]
        except ValueError as error:
            assert "may count the nodes" in str(error)  # noqa: PT017
        else:
            assert edges(found) == edges(list(links)), links


def test_a_huge_file_is_refused_without_being_read(tmp_path):
    with (tmp_path / "huge").open("wb") as file:
        file.truncate(1000 * MAX_FILE_BYTES)

    with pytest.raises(P2PError, match="is larger than 32 MiB"):
        read_topology(tmp_path / "huge")


def test_the_last_edge_may_bring_a_name_of_another_kind(read):
    assert list(read("source,target\n1,2\n2,3\n3,gateway")) == [*"123", "gateway"]


@pytest.mark.parametrize(
    ("lists", "graph"),
    [
        ([[1], [0, 2], [1]], nx.path_graph(3)),
        ([[1, 2], [0, 2], [0, 1]], nx.cycle_graph(3)),
    ],
)
def test_reads_neighbors_by_index(lists, graph):
    assert edges(read_topology(lists)) == edges(graph)


def test_rows_by_index_are_read_by_their_keys():
    rows = {
        "0": {"from": "ann", "to": "bob"},
        "1": {"w": 2, "to": "cid", "from": "bob"},
    }

    assert edges(read_topology(rows)) == edges(CLEAN)


def test_reads_a_matrix_of_booleans(read):
    frame = nx.to_pandas_adjacency(nx.Graph(CLEAN), dtype=bool)

    assert edges(read(frame.to_csv())) == edges(read_topology(frame)) == edges(CLEAN)
    assert edges(read(frame.to_csv().replace("True", "TRUE"))) == edges(CLEAN)


def test_reads_data_frames_and_arrays():
    graph = nx.Graph(CLEAN)

    for frame in (nx.to_pandas_edgelist(graph), nx.to_pandas_adjacency(graph)):
        assert edges(read_topology(frame)) == edges(CLEAN)
    assert edges(read_topology(pd.DataFrame(CLEAN))) == edges(CLEAN)
    assert edges(read_topology(np.array([[0, 1, 0], [1, 0, 1], [0, 1, 0]]))) == edges(
        nx.path_graph(3)
    )


def test_imported_topology_reports_what_was_read_from_the_file(read):
    assert repr(read("src,dst\na,b\nc,d")) == (
        "<edge list in columns 'src' and 'dst': 4 nodes, 2 edges, 2 components>"
    )
    assert read_links("b a\na c") == (["b", "a", "c"], [("b", "a"), ("a", "c")])


@pytest.mark.parametrize(
    "namespace",
    [
        "http://www.gexf.net/1.3",
        "http://gexf.net/1.2",
        "http://www.gephi.org/gexf/1.1draft",
        "",
    ],
)
def test_gexf_is_read_under_any_namespace(namespace, tmp_path):
    path = tmp_path / "overlay.gexf"
    path.write_text(
        f'<gexf xmlns="{namespace}" xmlns:viz="http://www.gexf.net/1.3/viz"><graph>'
        '<nodes><node id="0" label="ann"><viz:size value="2"/></node>'
        '<node id="1" label="bob"/></nodes>'
        '<edges><edge source="0" target="1"/></edges></graph></gexf>'
    )

    assert list(read_topology(path).edges) == [("ann", "bob")]


@pytest.mark.parametrize(
    ("graph", "node", "edge"),
    [
        ("", '<attvalues><attvalue for="0" value="[1, 2]"/></attvalues>', ""),
        ("", '<viz:color hex="#ff0000"/>', ""),
        ('mode="dynamic"', '<spells><spell timestamp="1.0"/></spells>', ""),
        ('mode="dynamic" timeformat="dateTime"', "", 'start="2020-01-01T00:00:00"'),
        ('defaultedgetype="directed"', "", 'type="undirected"'),
    ],
    ids=["list", "color", "timestamp", "date", "mixed"],
)
def test_gexf_is_read_whatever_else_it_describes(graph, node, edge, tmp_path):
    path = tmp_path / "overlay.gexf"
    path.write_text(
        '<gexf xmlns="http://gexf.net/1.3"'
        f' xmlns:viz="http://www.gexf.net/1.2draft/viz"><graph {graph}>'
        '<attributes class="node"><attribute id="0" title="ports" type="listinteger"/>'
        f'</attributes><nodes><node id="0" label="ann">{node}</node>'
        '<node id="1" label="bob"/><node id="2" label="cid"/></nodes><edges>'
        f'<edge source="0" target="1" {edge}/><edge source="1" target="2"/>'
        "</edges></graph></gexf>"
    )

    assert list(read_topology(path).edges) == [("ann", "bob"), ("bob", "cid")]


def graphml_group(name, mark, inner):
    return f'<node id="{name}" {mark}><graph>{inner}</graph></node>'


@pytest.mark.parametrize(
    "mark", ["", 'yfiles.foldertype="folder"', 'yfiles.foldertype="group"']
)
def test_graphml_groups_give_their_nodes_and_edges_but_no_boxes(read, mark):
    rack = '<node id="bob"/><node id="cid"/><edge source="bob" target="cid"/>'
    site = '<node id="ann"/>' + graphml_group("rack", mark, rack)

    graph = read(
        '<graphml xmlns="http://graphml.graphdrawing.org/xmlns"><graph>'
        f'{graphml_group("site", mark, site)}<node id="alone"/>'
        '<edge source="ann" target="bob"/></graph></graphml>'
    )

    assert sorted(graph) == ["alone", "ann", "bob", "cid"]
    assert edges(graph) == edges(CLEAN)


@pytest.mark.parametrize(
    "text",
    [
        '<gexf><graph><nodes><node id="box"><nodes><node id="a"/></nodes></node>'
        '<node id="b"/></nodes><edges><edge source="a" target="b"/></edges>'
        "</graph></gexf>",
        '<gexf><graph><nodes><node id="box"/><node id="a" pid="box"/><node id="b"/>'
        '</nodes><edges><edge source="a" target="b"/></edges></graph></gexf>',
        'graph [ node [ id 0 label "box" isGroup 1 ] node [ id 1 label "a" gid 0 ]'
        ' node [ id 2 label "b" ] edge [ source 1 target 2 ] ]',
    ],
)
def test_the_boxes_of_other_formats_are_no_nodes(read, text):
    assert list(read(text)) == ["a", "b"]


def test_gexf_nodes_are_named_by_their_name_attribute(tmp_path):
    graph = nx.path_graph(2)
    nx.set_node_attributes(graph, {0: "ann", 1: "bob"}, "name")
    nx.write_gexf(graph, tmp_path / "overlay.gexf")

    assert list(read_topology(tmp_path / "overlay.gexf").edges) == [("ann", "bob")]


@pytest.mark.parametrize(
    ("diagonal", "mark"), [("0", "-1"), ("0", "x"), ("-1", "-1"), ("-", "-1")]
)
def test_a_cost_matrix_with_a_mark_for_no_link_is_no_edge_list(
    tmp_path, diagonal, mark
):
    costs = [diagonal, "7", mark, mark, mark, "8"]
    rows = [costs[-shift:] + costs[:-shift] for shift in range(6)]
    path = tmp_path / "costs.txt"
    path.write_text("\n".join(map(" ".join, rows)))

    with pytest.raises(P2PError, match=r"line 1.* column .* 0 where there is no edge"):
        read_topology(path)


def test_dashes_in_a_matrix_with_a_zero_diagonal_are_no_arrows(tmp_path):
    path = tmp_path / "costs.txt"
    path.write_text("0 12 - 8\n12 0 8 -\n- 8 0 8\n8 - 8 0\n")

    assert nx.is_isomorphic(read_topology(path), nx.cycle_graph(4))


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("4\n1 2\n2 3\n3 4\n4 1\n", "line 1 .* header=True"),
        (",a,,b\na,0,0,1\n,0,0,0\nb,1,0,0\n", "line 3 .* no label of its own"),
        (",a,b,b\na,0,0,1\nb,0,0,0\nb,1,0,0\n", "line 4 .* no label of its own"),
        ("5 3 1\n6 2 0\n6 5 4 1\n4 0\n3 2\n2 0\n2 1\n", "line 3 .* more values"),
        ("0 1 0.25 2 0.3\n1 2 0.5 3 0.1\n2 3 0.7\n", "line 1 .* more values"),
    ],
)
def test_a_refusal_names_its_cause_and_no_option_that_loses_edges(read, text, cause):
    with pytest.raises(ValueError, match=cause) as refusal:
        read(text)

    assert 'format="edges"' not in str(refusal.value)


@pytest.mark.parametrize(
    ("text", "options"),
    [
        ("4\n1 4\n5 1\n2 3\n4 7\n", {"header": True}),
        ("4\n2 3\n1 4\n5 1\n4 7\n", {"header": True}),
        ("4\nleft right\n2 3\n1 4\n5 1\n4 7\n", {"header": True}),
        ("1 -> 4 90 0 -1\n5 -> 1 88 0 -1\n2 -> 3 41 0 -1\n4 -> 7 77 0 -1\n", {}),
        ("1 4 90 0 -1\n5 1 88 0 -1\n2 3 41 0 -1\n4 7 77 0 -1\n", {"format": "edges"}),
        ("1 4 0.5\n5 1\n2 3\n4 7 0.1\n", {}),
        ("1 4 5\n5 1\n2 3\n4 7 1\n", {"columns": (0, 1)}),
        ("from to cost\n1 4 0.5\n5 1\n2 3\n4 7 0.1\n", {}),
        ("1,4,0.5\n5,1,\n2,3,\n4,7,0.1\n", {}),
    ],
)
def test_reads_edges_below_a_count_or_with_further_columns(read, text, options):
    assert edges(read(text, **options)) == edges([(1, 4), (5, 1), (2, 3), (4, 7)])


CHANNELS = [(0, 1), (2, 1), (3, 0), (4, 2), (4, 3), (5, 0), (5, 2), (1, 3)]
TITLES = "id,edge1_id,edge2_id,node1_id,node2_id,capacity"


@pytest.mark.parametrize(
    ("header", "listed", "columns"),
    [
        (TITLES, ", ".join(map(repr, TITLES.split(","))), ("node1_id", "node2_id")),
        ("", "3 (such as '0'), 4 (such as '1'), 5 (such as '150000')", (3, 4)),
    ],
)
def test_offers_of_readings_list_the_columns(read, header, listed, columns):
    rows = [
        f"{n},{2 * n},{2 * n + 1},{a},{b},{(n + 3) * 50000}"
        for n, (a, b) in enumerate(CHANNELS)
    ]
    text = "\n".join([header, *rows])

    with pytest.raises(P2PError, match=rf"pass columns=.*{re.escape(listed)}$"):
        read(text)
    assert edges(read(text, columns=columns)) == edges(CHANNELS)
