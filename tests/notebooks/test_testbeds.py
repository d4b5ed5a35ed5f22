"""The spoofing lecture runs without root, with or without a private network."""

import sys

import nbformat
import pytest

from p2pkit.classroom.lectures.testbed import Testbed
from tests.notebooks.lectures import ROOT, STORED_SEED, under_test
from tests.notebooks.run_lectures import NBVAL
from tests.support.sizes import thorough

LECTURE = ROOT / "notebooks" / "case7_attacks_on_the_wire.ipynb"

LOCKED = [
    "unshare", "--map-root-user", "sh", "-ec",
    'echo 0 >/proc/sys/user/max_user_namespaces; exec "$@"', "sh",
    "setpriv", "--inh-caps=-all", "--bounding-set=-all",
]  # fmt: skip
"""Command prefix that mimics a locked-down container: no nested user namespaces."""


@thorough
@pytest.mark.timeout(600)
@pytest.mark.parametrize(
    ("prefix", "testbed", "says"),
    [
        ([], "Testbed.detect()", "Private network"),
        (LOCKED, "Testbed.detect()", "own taps"),
        ([], "Testbed(private=False, own_addresses=False)", "virtual time"),
    ],
    ids=["private", "locked", "one address"],
)
def test_lecture_runs_without_root(ordinary_user, prefix, testbed, says):
    if "detect" in testbed and not Testbed.detect().private:
        pytest.skip("needs user namespaces: see p2pkit doctor")
    book, path = under_test(LECTURE, STORED_SEED), ordinary_user.home / LECTURE.name
    (cell,) = (one for one in book.cells if "Testbed.detect()" in one.source)
    cell.source = cell.source.replace("Testbed.detect()", testbed)
    cell.source += f"\nassert {says!r} in str(testbed)"
    nbformat.write(book, path)
    pytest_ = [sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider"]

    done = ordinary_user.run([*prefix, *pytest_, *NBVAL, str(path)], limit_s=560)

    assert done.returncode == 0, done.stdout
