"""The Python examples of the manual's topic pages run, with their assertions."""

import re

import pytest

from tests.repository import tree

pytestmark = pytest.mark.sockets


PAGES = ["kademlia", "gossip", "search", "faults", "attacks", "privacy", "contract"]


@pytest.mark.parametrize("page", PAGES)
def test_the_examples_of_a_page_run(page):
    text = (tree.ROOT / f"docs/{page}.md").read_text("utf-8")
    examples = re.findall(r"```python\n(.*?)```", text, re.S)

    assert examples
    for example in examples:
        exec(compile(example, f"{page}.md", "exec"), {"__name__": "example"})
