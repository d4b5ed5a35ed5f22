"""The Python examples of the manual's topic pages run, with their assertions."""

import re
import subprocess
import sys

import pytest
from matplotlib import pyplot

from tests.docs.blocks import BLOCK
from tests.repository import tree
from tests.support.kernel import started
from tests.support.strict_log import STRICT_LOG, strict_log

__all__ = ["strict_log"]  # a fixture; the short list runs without conftest.py

pytestmark = [pytest.mark.sockets, STRICT_LOG]


PAGES = [
    "kademlia", "gossip", "search", "faults", "attacks", "privacy", "contract",
    "textbook", "chord", "edonkey", "inputs", "ipfs", "routers", "swarm", "scale",
]  # fmt: skip
PAPER_SIZES = "range(3, 15)"
LIVE_VIEW = re.compile(r"watch\(cluster(?=\))|replay\(packets")
"""Calls that give a live view in a browser's notebook, and a still in this kernel."""


@pytest.mark.parametrize("page", PAGES)
def test_the_examples_of_a_page_run(page):
    text = (tree.ROOT / f"docs/{page}.md").read_text("utf-8")
    examples = re.findall(r"```python\n(.*?)```", text, re.S)

    assert examples
    for example in examples:
        example = example.replace(PAPER_SIZES, "range(3, 4)")
        example = example.replace("10_000", "100").replace("9_999", "99")
        exec(compile(example, f"{page}.md", "exec"), {"__name__": "example"})


@pytest.fixture(scope="module")
def kernel(tmp_path_factory):
    with started(tmp_path_factory.mktemp("examples")) as kernel:
        kernel.run("""
            import warnings
            from p2pkit.core import Address, Event
            from p2pkit.view import packet_plots, replay, space_time
            warnings.simplefilter("error")
        """)
        yield kernel


@pytest.mark.slow
@pytest.mark.timeout(120)
@pytest.mark.parametrize(
    "page", ["storage", "packets", "captures", "volunteers", "views"]
)
def test_the_examples_of_a_page_run_as_cells_without_a_warning(page, kernel):
    text = (tree.ROOT / f"docs/{page}.md").read_text("utf-8")
    examples = re.findall(r"```python\n(.*?)```", text, re.S)
    if page == "views":  # the reference goes on with its first cluster
        reference = (tree.ROOT / "docs/views_reference.md").read_text("utf-8")
        examples[1:1] = re.findall(r"```python\n(.*?)```", reference, re.S)

    assert examples
    for example in examples:
        example = example.replace("[8, 16, 32]", "[8]").replace("seeds=5", "seeds=1")
        kernel.run(LIVE_VIEW.sub(r'\g<0>, where="cell"', example))
        assert kernel.stderr == "", example


def blocks_of(page):
    """Return the language, the title and the text of each block of a page."""
    return BLOCK.findall((tree.ROOT / f"docs/{page}.md").read_text("utf-8"))


@pytest.mark.slow
def test_the_script_that_watches_a_call_serves_and_saves_it(tmp_path):
    [(_, name, script)] = [block for block in blocks_of("views") if block[1]]
    (tmp_path / name).write_text(script, "utf-8")

    printed = subprocess.check_output(
        [sys.executable, name], cwd=tmp_path, input="\n", text=True, timeout=50
    )

    assert "http://127.0.0.1:" in printed
    assert "hello" in (tmp_path / "get.svg").read_text("utf-8")
    assert (tmp_path / "get.html").stat().st_size > 0


@pytest.mark.slow
def test_the_eclipse_prints_what_its_page_shows(capsys):
    (_, _, example), (_, _, shown), *_ = blocks_of("attacks")

    exec(example, {})

    assert capsys.readouterr().out == shown


@pytest.mark.slow
@pytest.mark.timeout(300)
@pytest.mark.parametrize("networks", [1, pytest.param(40, marks=pytest.mark.thorough)])
def test_all_three_defenses_fail_as_often_as_the_reference_says(networks, capsys):
    text = (tree.ROOT / "docs/attacks_reference.md").read_text("utf-8")
    example, _ = re.findall(r"```python\n(.*?)```", text, re.S)

    exec(example.replace("range(7, 47)", f"range(7, {7 + networks})"), {})

    printed = capsys.readouterr().out.strip()
    assert printed in (text if networks == 40 else "0 of 40 networks")


def test_the_detector_of_the_attacks_reference_notices_sybils():
    *_, (_, _, example) = blocks_of("attacks_reference")

    assert "assert is_censored" in example
    exec(example, {})


@pytest.mark.slow
@pytest.mark.timeout(300)
@pytest.mark.parametrize("bits", [9, pytest.param(14, marks=pytest.mark.thorough)])
def test_the_textbook_chord_agrees_with_its_paper(bits):
    text = (tree.ROOT / "docs/textbook.md").read_text("utf-8")
    _, example = re.findall(r"```python\n(.*?)```", text, re.S)
    assert PAPER_SIZES in example
    scope = {}

    exec(example.replace(PAPER_SIZES, f"[{bits}]"), scope)

    assert scope["hops"] == pytest.approx(bits / 2, abs=0.3)
    # The standard error of this percentile is about 10 / sqrt(nodes); allow three.
    assert scope["p99"] == pytest.approx(4.6, abs=30 / 2 ** (bits / 2))


@pytest.mark.slow
def test_the_experiment_runs_at_a_small_size(tmp_path, monkeypatch):
    text = (tree.ROOT / "docs/experiments.md").read_text("utf-8")
    [example] = re.findall(r"```python\n(.*?)```", text, re.S)
    example, count = re.subn("SEEDS = .*", "SEEDS = 12, 10, 2", example)
    assert count == 1
    monkeypatch.chdir(tmp_path)
    scope = {"__name__": "__main__"}

    exec(compile(example, "experiments.md", "exec"), scope)

    pyplot.close("all")
    summary = scope["intervals"](scope["table"])
    assert list(summary.latency_ms_seeds) == [2] * 6
    assert summary.bytes_per_node_s[:3].is_monotonic_decreasing
    assert (tmp_path / "li2005.png").stat().st_size > 0
