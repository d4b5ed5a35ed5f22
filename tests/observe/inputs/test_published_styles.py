"""Files in the styles of published router maps and latency matrices are read right."""

import pytest

from p2pkit.core import P2PError
from p2pkit.observe import read_churn, read_topology


@pytest.fixture
def saved(tmp_path):
    def saved(text):
        path = tmp_path / "input"
        path.write_text(text, encoding="utf-8")
        return path

    return saved


def edges(graph):
    return sorted(tuple(sorted(edge)) for edge in graph.edges)


@pytest.mark.parametrize("flag", ["", "multigraph 0", "multigraph 1", "directed 1"])
@pytest.mark.parametrize("extra", ["", "key 0", 'id "e1" LinkLabel "<10 Gbps"'])
def test_gml_may_repeat_an_edge_and_use_any_alphabet(saved, flag, extra):
    text = f"""# a graph [ of ours
graph
[
  Note "the key to this graph [ is lost" {flag}
  node [ id 0 label "Zürich" Longitude -8.5 ]
  node [ id 1 label "key" ]
  node [ id 2 label "A &amp; B" ]
  edge [ source 0 target 1 {extra} ]
  edge [ source 0 target 1 {extra} ]
  edge [ source 1 target 0 {extra} ]
  edge [ source 1 target 2 ]
]
"""

    assert edges(read_topology(saved(text))) == [("A & B", "key"), ("Zürich", "key")]


@pytest.mark.parametrize("options", [{}, {"format": "edges"}, {"columns": (0, 1)}])
@pytest.mark.parametrize("weight", ["", " 7", " 2.5"])
@pytest.mark.parametrize(
    "names",
    [
        ("Alton,+UT11", "New+Brook,+UT20", "Crest,+UT35", "Dale,+UT4"),
        ("Alton11", "Brook,+UT20", "Crest35", "Dale,+UT4"),
        ("Alton11", "Brook20", "Crest35", "Dale,+UT4"),
        ("a;1", "b;2", "c;3", "d;4"),
        ("a|1", "b|2", "c|3", "d|4"),
    ],
)
def test_names_between_spaces_may_contain_a_separator(saved, names, weight, options):
    a, b, c, d = names
    pairs = [(a, b), (a, c), (b, c), (c, d)]
    text = "".join(f"{one} {other}{weight}\n" for one, other in pairs)

    found = read_topology(saved(text), **options)

    assert edges(found) == sorted(tuple(sorted(pair)) for pair in pairs)


@pytest.mark.parametrize(
    "text",
    [
        "Hub,+UT1 Alton,+UT2 7\nHub,+UT1 Brook,+UT3 4\n",
        "hub Paris,FR 3\nhub Lyon,FR 4\nhub Rome,IT 5\n",
        "Paris,FR hub 0.5\nLyon,FR hub 0.5\n",
    ],
)
def test_rejects_a_file_that_fits_two_separators(saved, text):
    with pytest.raises(P2PError, match="line 1"):
        read_topology(saved(text))


@pytest.mark.parametrize(
    ("text", "names"),
    [
        ('hub "Paris,FR" 3\nhub "Lyon,FR" 4\n', ["hub", "Paris,FR", "Lyon,FR"]),
        ("hub\tParis,FR\t3\nhub\tLyon,FR\t4\n", ["hub", "Paris,FR", "Lyon,FR"]),
        ("Host 1,Host 2\nHost 1,Host 3\n", ["Host 1", "Host 2", "Host 3"]),
        ("hub,Room 1\nhub,Room 2\n", ["hub", "Room 1", "Room 2"]),
        ("a,b\nThe Hub,Room 1\nThe Hub,Room 2\n", ["The Hub", "Room 1", "Room 2"]),
    ],
)
def test_reads_a_star_whose_separator_is_clear(saved, text, names):
    found = read_topology(saved(text), format="edges", header=text.startswith("a,b"))

    assert list(found) == names


@pytest.mark.parametrize("options", [{}, {"format": "edges"}, {"columns": (0, 1)}])
@pytest.mark.parametrize(
    "text",
    [
        "7:Alton, UT -> 7:Brook, UT 3\n7:Brook, UT -> 7:Crest, UT 12\n",
        "1 @Alton,+UT bb (1) -> <2> =a r0\n2 @Brook,+UT (1) -> <1> =b r0\n",
    ],
)
def test_rejects_names_with_commas_around_an_arrow(saved, text, options):
    with pytest.raises(P2PError, match=r"-> .* for one end of an edge"):
        read_topology(saved(text), header=False, **options)


def test_an_arrow_may_be_in_a_label_or_have_its_own_column(saved):
    labeled = saved("label,source,target\na -> b,a,b\nb -> c,b,c\n")
    assert edges(read_topology(labeled)) == [("a", "b"), ("b", "c")]

    between = saved("a, ->, b\nb, ->, c\n")
    found = read_topology(between, columns=(0, 2), header=False)
    assert edges(found) == [("a", "b"), ("b", "c")]


@pytest.mark.parametrize("entry", ["-1", "8ms"])
def test_a_refused_matrix_names_its_invalid_entry(saved, entry):
    text = f"0 12 30\n13 0 8\n31 {entry} 0\n"

    with pytest.raises(P2PError, match=f"'{entry}' in line 3"):
        read_topology(saved(text), format="matrix")


@pytest.mark.parametrize("weight", ["", ",3", ",2024-01-01 10:00"])
@pytest.mark.parametrize("hub", ["hub", "The Hub"])
def test_names_between_commas_may_contain_spaces(saved, hub, weight):
    text = f"{hub},New York{weight}\n{hub},San Jose{weight}\n"

    found = read_topology(saved(text), format="edges")

    assert list(found) == [hub, "New York", "San Jose"]


def matrix(diagonal, separator, top, left):
    entries = [[diagonal, "5.5", "0", "2"], ["5.5", diagonal, "3", "0"]]
    entries += [["0", "3", diagonal, "8"], ["2", "0", "8", diagonal]]
    rows = [[name] * left + row for name, row in zip("abcd", entries, strict=True)]
    rows = [[""] * left + list("abcd")] * top + rows
    return "\n".join(separator.join(row) for row in rows)


@pytest.mark.parametrize("form", [None, "matrix"])
@pytest.mark.parametrize("top", [False, True])
@pytest.mark.parametrize("left", [False, True])
@pytest.mark.parametrize(
    ("diagonal", "separator"),
    [
        ("", ","),
        ("", "\t"),
        ("", ";"),
        ("-", " "),
        ("--", ","),
        ("NaN", " "),
        ("0.0", ","),
    ],
)
def test_matrix_may_have_no_diagonal(saved, diagonal, separator, top, left, form):
    a, b, c, d = "abcd" if top or left else "0123"

    found = read_topology(saved(matrix(diagonal, separator, top, left)), format=form)

    assert edges(found) == [(a, b), (a, d), (b, c), (c, d)]


@pytest.mark.parametrize(
    ("old", "new", "why"),
    [("a,,5.5", "a,,slow", "'slow' in line 2"), (",a,", ",A,", "the same labels")],
)
def test_error_names_what_is_wrong_in_a_matrix(saved, old, new, why):
    text = matrix("", ",", top=True, left=True).replace(old, new)

    with pytest.raises(P2PError, match=why):
        read_topology(saved(text))


def test_rejects_blank_entries_between_spaces(saved):
    with pytest.raises(P2PError, match="write 0 in gaps"):
        read_topology(saved(matrix("", " ", top=True, left=True)))


def test_header_decides_whether_numbers_around_a_matrix_are_labels(saved):
    path = saved(",5,7,9\n5,,3,4\n7,3,,6\n9,4,6,\n")

    with pytest.raises(P2PError, match=r"(?s)header=True .*or: .*header=False"):
        read_topology(path)
    assert list(read_topology(path, header=True, format="matrix")) == ["5", "7", "9"]
    assert list(read_topology(path, header=False, format="matrix")) == list("0123")


def test_churn_trace_with_only_counts_of_zero_has_no_session(saved):
    with pytest.raises(P2PError, match=r"there is no session: line 1 \('ann \| 0'\)"):
        read_churn(saved("ann 0\nbob 0\n"))


@pytest.mark.parametrize("typo", ["O", "lost", "-1", "3ms"])
@pytest.mark.parametrize("top", [False, True])
@pytest.mark.parametrize("left", [False, True])
@pytest.mark.parametrize("separator", [",", " "])
def test_a_mistyped_cell_of_a_matrix_is_named(saved, separator, top, left, typo):
    text = matrix("0", separator, top, left).replace("3", typo, 1)
    cell = "row 'b' and column 'c'" if top or left else "row '1' and column '2'"

    with pytest.raises(P2PError, match=f"'{typo}' in line {2 + top} .* {cell}"):
        read_topology(saved(text))


@pytest.mark.parametrize(
    ("rows", "why"),
    [
        ("1,0,7,9 2,7,0,8,4 3,9,8,0", "line 3 .* has 4 entries"),
        ("1,0,7,9 z,7,0,8 3,9,8,0", "the same labels"),
        ("1,0,7,9 3,9,8,0", "the same labels"),
    ],
)
def test_a_matrix_with_a_damaged_row_is_refused(saved, rows, why):
    with pytest.raises(P2PError, match=why):
        read_topology(saved("\n".join(["node,1,2,3", *rows.split()])))


@pytest.mark.parametrize("text", ["a,b\na,c\nb,c", "a b c\nb a c\nc a b"])
def test_a_list_whose_top_row_repeats_its_left_column_is_no_matrix(saved, text):
    assert edges(read_topology(saved(text))) == [("a", "b"), ("a", "c"), ("b", "c")]


def test_a_matrix_row_that_lacks_an_inner_entry_is_refused(saved):
    text = ",a,b,c\na,0,7,0\nb,7,0,8\nc,8,0"

    with pytest.raises(P2PError, match=r"line 4 .* has 2 entries"):
        read_topology(saved(text))


def test_a_matrix_row_may_end_with_a_blank_entry(saved):
    text = ",a,b,c\na,0,7,\nb,7,0,8\nc,0,8,0"

    assert edges(read_topology(saved(text))) == [("a", "b"), ("b", "c")]


@pytest.mark.parametrize("options", [{}, {"format": "edges"}, {"columns": (0, 1)}])
def test_the_sides_of_a_bipartite_konect_file_are_not_merged(saved, options):
    text = "% bip unweighted\n% 3 2 2\n1 {0}1\n1 {0}2\n2 {0}1\n"

    with pytest.raises(P2PError, match="put a letter before each name in the second"):
        read_topology(saved(text.format("")), **options)

    graph = read_topology(saved(text.format("r")), **options)
    assert edges(graph) == [("1", "r1"), ("1", "r2"), ("2", "r1")]


@pytest.mark.parametrize("comment", ["% sym unweighted", "% bipartite, ids are global"])
def test_other_comments_let_the_columns_share_names(saved, comment):
    graph = read_topology(saved(f"{comment}\n1 2\n2 3\n"))

    assert edges(graph) == [("1", "2"), ("2", "3")]
