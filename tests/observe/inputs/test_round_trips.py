"""Seeded random graphs, written in every form of the manual, are read back."""

import csv
import gzip
import io
import json
import random
from functools import partial

import networkx as nx
import numpy as np
import pandas as pd
import pytest
from scipy.io import mmwrite

from p2pkit.observe import read_topology

CITIES = "Reno,New York,Erie,San Jose,Waco,El Paso,Troy,St. Louis,Bend,Yuma,Gary,Napa"
NAMES = {
    "integers": int,
    "numpy": np.int64,
    "words": lambda node: "abcdefghijkl"[node] + "ob",
    "cities": lambda node: CITIES.split(",")[node],
    "numbered": "node{}".format,
    "addresses": "10.0.0.{}:6881".format,
    "tuples": lambda node: divmod(node, 4),
}


def table(rows, separator):
    text = io.StringIO()
    csv.writer(text, delimiter=separator, lineterminator="\n").writerows(rows)
    return text.getvalue()


def written(write, graph, **options):
    file = io.BytesIO()
    write(graph, file, **options)
    return file.getvalue().decode()


def named(graph):
    return nx.relabel_nodes(graph, str)


def edge_rows(graph):
    return [(a, b, *data.values()) for a, b, data in graph.edges(data=True)]


def by_networkx(write, graph, separator):
    has_spaces = any(isinstance(node, str) and " " in node for node in graph)
    is_usable = separator != " " or not has_spaces  # networkx quotes nothing
    return written(write, graph, delimiter=separator if is_usable else "\t")


def colon_lists(graph, separator):
    mark = separator if separator in ",;|" else ", "
    return "".join(f"{a}: {mark.join(map(str, graph[a]))}\n" for a in graph)


def neighbor_column(graph, separator):
    frame = pd.DataFrame(
        {"node": list(graph), "neighbors": [[*graph[a]] for a in graph]}
    )
    return frame.to_csv(sep=separator, index=False)


TABLES = {
    "edge list": lambda graph, sep: table(edge_rows(graph), sep),
    "write_edgelist": partial(by_networkx, nx.write_edgelist),
    "write_weighted_edgelist": partial(by_networkx, nx.write_weighted_edgelist),
    "write_adjlist": partial(by_networkx, nx.write_adjlist),
    "SNAP": lambda graph, _: "# FromNodeId\tToNodeId\n" + table(graph.edges, "\t"),
    "colon lists": colon_lists,
    "bare matrix": lambda graph, sep: table(nx.to_numpy_array(graph), sep),
    "to_csv with index": lambda graph, sep: nx.to_pandas_edgelist(graph).to_csv(
        sep=sep
    ),
}
TITLED_TABLES = {
    "to_csv": lambda graph, sep: nx.to_pandas_edgelist(graph).to_csv(
        sep=sep, index=False
    ),
    "neighbor column": neighbor_column,
    "matrix": lambda graph, sep: nx.to_pandas_adjacency(named(graph)).to_csv(sep=sep),
}
DOCUMENTS = {
    "pairs": lambda graph: json.dumps(list(graph.edges), default=int),
    "lists": lambda graph: json.dumps(nx.to_dict_of_lists(named(graph))),
    "dicts": lambda graph: json.dumps(nx.to_dict_of_dicts(named(graph))),
    "node_link": lambda graph: json.dumps(nx.node_link_data(graph), default=int),
    "adjacency": lambda graph: json.dumps(nx.adjacency_data(graph), default=int),
    "Cytoscape": lambda graph: json.dumps(nx.cytoscape_data(graph), default=int),
    "pandas columns": lambda graph: nx.to_pandas_edgelist(graph).to_json(),
    "pandas records": lambda graph: nx.to_pandas_edgelist(graph).to_json(
        orient="records"
    ),
    "pandas index": lambda graph: nx.to_pandas_edgelist(graph).to_json(orient="index"),
    "pandas split": lambda graph: nx.to_pandas_edgelist(graph).to_json(orient="split"),
    "pandas matrix": lambda graph: nx.to_pandas_adjacency(named(graph)).to_json(),
    "GraphML": lambda graph: written(nx.write_graphml, named(graph)),
    "GEXF": lambda graph: written(nx.write_gexf, named(graph)),
    "GML": lambda graph: written(nx.write_gml, named(graph)),
    "Pajek": lambda graph: written(nx.write_pajek, named(graph)),
    "Matrix Market": lambda graph: written(
        lambda graph, file: mmwrite(file, nx.to_scipy_sparse_array(graph)), graph
    ),
}
FIRST_NUMBER = {"bare matrix": 0, "Matrix Market": 1}
"""The forms without names, and the number of their first node."""


def random_graphs(rng):
    for name in NAMES.values():
        graph = nx.barabasi_albert_graph(rng.randint(6, 12), 2, rng.randrange(10**6))
        for data in graph.edges.values() if rng.random() < 0.5 else ():
            data["weight"] = rng.randrange(100, 9999) / 100
        yield nx.relabel_nodes(graph, name)


def as_saved(text, rng):
    lines = [rng.choice(["", "# links, from May to June"]), *text.splitlines(), ""]
    lines.insert(rng.randrange(len(lines)), "")
    data = (
        rng.choice(["\n", "\r\n"])
        .join(lines)
        .encode(rng.choice(["utf-8", "utf-8-sig", "utf-16"]))
    )
    return gzip.compress(data) if rng.random() < 0.2 else data


def assert_reads(path, data, graph, form):
    if form in FIRST_NUMBER:
        graph = nx.convert_node_labels_to_integers(graph, FIRST_NUMBER[form])
    path.write_bytes(data)

    loaded = read_topology(path)

    assert set(loaded) == set(named(graph)), data
    assert set(map(frozenset, loaded.edges)) == set(map(frozenset, named(graph).edges))


SEEDS = [0, *(pytest.param(seed, marks=pytest.mark.thorough) for seed in range(1, 20))]


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("form", TABLES | TITLED_TABLES)
def test_tables_are_read_back_as_people_save_them(tmp_path, form, seed):
    rng = random.Random(f"{form} {seed}")
    for separator in ",;\t| ":
        for graph in random_graphs(rng):
            text = (TABLES | TITLED_TABLES)[form](graph, separator)
            if form in TITLED_TABLES and rng.random() < 0.5:
                text = f"Our backbone, May 2020\n{text}"
            assert_reads(tmp_path / "graph", as_saved(text, rng), graph, form)


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("form", DOCUMENTS)
def test_documents_are_read_back(tmp_path, form, seed):
    for graph in random_graphs(random.Random(f"{form} {seed}")):
        assert_reads(tmp_path / "graph", DOCUMENTS[form](graph).encode(), graph, form)


def test_a_missing_weight_in_json_is_no_repeated_key(tmp_path):
    graph = nx.Graph([("ann", "bob", {"ms": 12.5}), ("bob", "cid", {"ms": np.nan})])
    path = tmp_path / "overlay.json"
    path.write_text(json.dumps(nx.node_link_data(graph)))

    assert "3 nodes, 2 edges" in str(read_topology(path))

    path.write_text('{"ann": ["bob"], "ann": ["cid"]}')
    with pytest.raises(ValueError, match="the key 'ann' twice"):
        read_topology(path)
