"""A Pajek file gives the graph that was written, or an error that names the cause."""

import random

import networkx as nx
import pytest

from p2pkit.core import P2PError
from p2pkit.observe import read_topology

VERTICES = '*Vertices 3\n1 "ann"\n2 "bob"\n3 "cid"\n'
PATH = f"{VERTICES}*Edges\n1 2\n2 3\n"


@pytest.fixture
def read(tmp_path):
    def read(text, encoding="utf-8"):
        path = tmp_path / "graph.net"
        path.write_bytes(text.encode(encoding))
        return read_topology(path)

    return read


def edges(pairs):
    return {frozenset(pair) for pair in pairs}


def pair_lines(graph, rng):
    for a, b in graph.edges:
        yield f"{a:5} {b}{rng.choice(['', ' 1', ' 0.5 c Blue', ' -2 [1-3]'])}"


def list_lines(graph, rng):
    for node in graph:
        yield " ".join(map(str, [node, *graph[node]]))


def matrix_lines(graph, rng, rows=None, columns=None):
    for a in rows or graph:
        weight = rng.choice(["1", ".5", "2.0", "1e-3", "-1"])
        zero = rng.choice(["0", "0.000"])
        yield " ".join(
            weight if graph.has_edge(a, b) else zero for b in columns or graph
        )


SECTIONS = {
    "*Edges": pair_lines,
    "*arcs": pair_lines,
    '*Arcs :1 "knows"': pair_lines,
    "*Edgeslist": list_lines,
    "*ARCSLIST": list_lines,
    "*Matrix": matrix_lines,
}


def random_graph(rng, first_mode, count):
    graph = nx.empty_graph(range(1, count + 1), nx.DiGraph)
    sources = range(1, (first_mode or count) + 1)
    targets = range(first_mode + 1, count + 1)
    pairs = [(a, b) for a in sources for b in targets if a != b]
    graph.add_edges_from(rng.sample(pairs, rng.randint(1, len(pairs))))
    return graph


def project_part(rng, count):
    heading = rng.choice(["*Partition", "*Vector", "*permutation"])
    values = [str(rng.randint(1, count)) for _ in range(count)]
    return ["", f"{heading} Ann's data", f"*Vertices {count}", *values]


@pytest.mark.parametrize("modes", [1, 2])
@pytest.mark.parametrize("labeled", ["all", "some", "none", "alike"])
@pytest.mark.parametrize("heading", SECTIONS)
def test_reads_back_random_graphs_in_every_form(read, heading, labeled, modes):
    rng = random.Random(f"{heading}/{labeled}/{modes}")
    for _ in range(10):
        count = rng.randint(3, 12)
        first_mode = rng.randrange(1, count) if modes == 2 else 0
        graph = random_graph(rng, first_mode, count)
        size = {"some": count // 2, "none": 0}.get(labeled, count)
        stem = rng.choice(["v", "edge router ", "O'Hare ", "Zürich, ", "*", "% "])
        labels = {n: f"{stem}{n}" for n in sorted(rng.sample(list(graph), size))}
        names = {node: labels.get(node, str(node)) for node in graph}
        if labeled == "alike":
            labels[count] = labels[1]
            names = {node: str(node) for node in graph}
        lines = ["*Network made", f"*Vertices {count} {first_mode or ''}"]
        lines += [f' {n} "{label}" 0.1 0.2 0.5' for n, label in labels.items()]
        lines.append(heading)
        if heading == "*Matrix" and first_mode and rng.random() < 0.7:
            nodes = list(graph)
            lines += matrix_lines(graph, rng, nodes[:first_mode], nodes[first_mode:])
        else:
            lines += SECTIONS[heading](graph, rng)
        if rng.random() < 0.5:
            lines = project_part(rng, count) + lines + project_part(rng, count)

        loaded = read(rng.choice(["\n", "\r\n"]).join(lines))

        assert list(loaded) == list(names.values())
        assert edges(loaded.edges) == edges(nx.relabel_nodes(graph, names).edges)


@pytest.mark.parametrize("directed", [False, True])
@pytest.mark.parametrize("seed", range(5))
def test_names_and_order_are_those_of_networkx(read, seed, directed):
    rng = random.Random(seed)
    names = [0, 1, 7, "New York", "New\xa0Bern", "a \\\\ b", 'say "hi" now', (0, 1)]
    graph = nx.empty_graph(rng.sample(names, 8), nx.DiGraph if directed else nx.Graph)
    graph.add_edges_from(rng.sample(names, 2) for _ in range(15))
    lines = list(nx.generate_pajek(graph))
    lines[10:] = rng.sample(lines[10:], len(lines) - 10)
    parsed = nx.parse_pajek(lines)
    expected = nx.empty_graph(parsed)
    expected.add_edges_from(parsed.edges())

    loaded = read("\n".join(lines))

    assert list(nx.generate_adjlist(loaded)) == list(nx.generate_adjlist(expected))
    assert [list(loaded[n]) for n in loaded] == [list(expected[n]) for n in loaded]


@pytest.mark.parametrize(
    ("heading", "neighbors"), [("*Edges", ["cid", "bob"]), ("*Arcs", ["bob", "cid"])]
)
def test_the_order_of_edges_depends_on_the_section(read, heading, neighbors):
    assert list(read(f"{VERTICES}{heading}\n3 1\n1 2")["ann"]) == neighbors


def test_an_edge_may_start_with_a_label_like_a_comment(read):
    graph = read("*Vertices 2\n1 #a\n2 #b\n*Edges\n#a #b")

    assert list(graph.edges) == [("#a", "#b")]


@pytest.mark.parametrize(
    "text",
    [
        f"{VERTICES}*Arcs\n1 2\n*Edgeslist\n3 2",
        f"{VERTICES}*Edges\nann bob\n2 cid",
        f"{VERTICES}*Arcs:1\n01 02\n*Arcs\n2: 2 3 1",
        f"{VERTICES}# links\n*Edges\n#first\n1 2\n  % then\n2 3\n*End\n\x1a",
        f"{VERTICES}*Edges\n1 2\n*Partition\n*Vertices 3\n1\n1\n2\n*Arcs\n2 3",
        f"{PATH}*Cluster some\n1\n3\n",
        f"```\n{PATH}```",
        f"{PATH}END\n",
        f"{PATH}EOF\n",
        f"{VERTICES}*Matrix\n0\n1 0\n0 .5 0",
        f'{VERTICES}3 "cid"\n*Edges\n1 2\n2 3',
        "*Vertices 3\n1 ann\n1 ann\n2 bob\n3 cid\n*Edges\n1 2\n2 3",
        f"{VERTICES}*Edgeslist\n-2 1 -03",
        "*Vertices 3\n-1 ann\n0 bob\n1 cid\n*Edges\n-1 0\n0 1",
        f"{VERTICES}*Arcs :1\nann bob\n*Arcs :2\nbob cid",
        f"{VERTICES}#the links\n/* of the lab */\n*Edges\n// two\n1 2\n2 3",
        f'Our "lab\n{PATH}',
        "% a line of a long history\n" * 200 + PATH,
        "*Vertices 3\n0 'ann'\n1 bob\n2 cid\n*Edges\n0 1\n1 2",
        "*Vertices 3\n2 bob\n1 ann\n3 cid\n*Matrix\n0 1 0\n0 0 1\n0 0 0",
        "*Vertices 3\n1 x 0 0 box label ann\n2 y 0 0 box label bob\n"
        "3 z 0 0 box label cid\n*Edges\n1 2\n2 3",
    ],
    ids=lambda text: text[-40:],
)
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_reads_files_as_other_programs_write_them(read, text, encoding):
    graph = read(text, encoding)

    assert sorted(graph) == ["ann", "bob", "cid"]
    assert edges(graph.edges) == edges([("ann", "bob"), ("bob", "cid")])


@pytest.mark.parametrize(
    ("written", "name"),
    [
        ("O'Hare", "O'Hare"),
        ("'New York'", "New York"),
        (r'"a \"b\" \\"', 'a "b" \\'),
        (r'"C:\maps\"', "C:\\maps\\"),
    ],
)
def test_a_label_keeps_its_marks(read, written, name):
    assert list(read(f"*Vertices 2\n1 {written}\n2 b\n*Edges\n1 2")) == [name, "b"]


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        (PATH * 2, "holds 2 networks"),
        (f"*Network a\n{PATH}*Network b\n*Edges\n1 3", "holds 2 networks"),
        (f"{PATH}*Cluster\n1\n{PATH}", "holds 2 networks"),
        (f"{PATH}3 4", "line 8 .* names '4', which is not among the vertices"),
        (f"{PATH}*Arcslist\n1 2 dee", "names 'dee'"),
        (f"{PATH}1,3", "names '1,3'"),
        (f"{PATH}-4 1", "names '-4'"),
        (f"{PATH}-ann 3", "names '-ann'"),
        (f"{VERTICES}*Matrix\n0 1 0\n0 1\n0", "3 numbers: correct line 7"),
        (f"{VERTICES}*Matrix\n0\n1 0\n0 1", "3 numbers: correct line 6"),
        ("*Vertices 5 2\n*Matrix\n1\n0 1", "needs 2 rows of 3 numbers"),
        ("*Vertices 3\n1 0\n2 1\n3 2\n*Edges\n0 1\n1 2", "names '0'"),
        (f"{VERTICES}*Matrix\n0 1 0\n1 0 1", "needs 3 rows of 3 numbers, but 2"),
        (f"{VERTICES}*Matrix\n0 1\n0 1 0 1\n0 1 0", "3 numbers: correct line 6"),
        (f"{VERTICES}*Matrix\n0 1 0\n1 0 x\n0 1 0", "3 numbers: correct line 7"),
        (f"{VERTICES}*Matrix\n0 1 inf\n1 0 1\n0 1 0", "3 numbers: correct line 6"),
        ("*Vertices 5 2\n*Matrix\n1 0\n0 1\n1 1", "needs 2 rows of 3 numbers"),
        (f"{VERTICES}3 dee\n*Edges\n1 2", "number them from 1 to 3"),
        ("*Vertices 3\n4 dee\n*Edges\n1 2", "number them from 1 to 3"),
        ('*Vertices 2\n1 "New York\n*Edges\n1 2', "line 2 opens a quote"),
        ("*Vertices\n*Edges\n1 2", "must give the number of vertices"),
        ("*Network a\n*Edges\n1 2", r"no line such as '\*Vertices"),
        ("*Vertices 99999999999\n*Edges\n1 2", "the limit is"),
        (f"{PATH}*Events\nTI 1", r"line 8 \('\*Events'\) is not read"),
    ],
)
def test_refuses_with_the_cause(read, text, cause):
    with pytest.raises(P2PError, match=cause):
        read(text)
