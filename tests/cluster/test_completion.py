"""IPython offers a protocol's methods on the handle of a node."""

import os
import subprocess
import sys

import pytest

NOTEBOOK = """
from IPython.core.completer import provisionalcompleter
from IPython.core.interactiveshell import InteractiveShell

shell = InteractiveShell.instance()
shell.run_cell("from p2pkit import Cluster, textbook")
shell.run_cell("dht = Cluster(textbook.Chord, 2, carrier='virtual').wait_ready()")
with provisionalcompleter():
    for line in "dht[1].", "key = dht['n01'].pu":
        for offer in shell.Completer.completions(line, len(line)):
            print(line[: offer.start] + offer.text)
print(shell.object_inspect("dht[1].put")["definition"])
"""


@pytest.mark.slow
def test_tab_offers_the_methods_of_the_protocol_with_their_signatures(tmp_path):
    env = os.environ | {"IPYTHONDIR": str(tmp_path)}

    printed = subprocess.check_output(
        [sys.executable, "-c", NOTEBOOK], env=env, text=True
    )

    offers = set(printed.splitlines())
    assert {"dht[1].get", "dht[1].kill", "key = dht['n01'].put"} <= offers
    assert "put(value: bytes)" in printed
