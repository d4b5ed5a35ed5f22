"""``p2pkit call dynamo`` accepts the context that its ``get`` prints."""

import json

import pytest

from p2pkit import Cluster
from p2pkit.cli._arguments import arguments
from p2pkit.cli.node import to_json
from p2pkit.protocols import Dynamo


@pytest.mark.parametrize(
    ("verb", "words", "left"),
    [("put", ["list", "both"], {b"both", b"tea"}), ("delete", ["list"], {b"tea"})],
)
def test_a_printed_context_replaces_only_what_was_read(verb, words, left):
    with Cluster(Dynamo, 3, carrier="virtual", seed=7).wait_ready() as cluster:
        node = cluster[0]
        node.put("list", "milk")
        printed = json.dumps(to_json(node.get("list"))["context"])
        node.put(*arguments(Dynamo, "put", ["list", "tea", "[]"]).values)

        getattr(node, verb)(*arguments(Dynamo, verb, [*words, printed]).values)

        assert set(node.get("list").values) == left
