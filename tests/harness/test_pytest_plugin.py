"""The pytest plugin provides fixtures, seed parametrization and failure reports."""

from pathlib import Path
from shlex import split

import pytest

from p2pkit import pytest_plugin
from p2pkit.cli import main
from p2pkit.harness.reports import evidence  # numpy cannot be loaded twice in a process

pytest_plugins = ["pytester"]

USER_TEST_SOURCE = """
import pytest
from p2pkit.core import Message, MsgpackCodec, Protocol
from p2pkit.harness import Trial

class Word(Message, frozen=True):
    number: int

class Teller(Protocol):
    codec = MsgpackCodec(Word)

    def tell(self, number):
        self.ctx.send(self.contacts[0], Word(number))

    def receive(self, sender, word):
        assert word.number < 4

trial = Trial(Teller, {"tell": lambda rng: rng.randrange(5)}, [], nodes=2)

def test_trial():
    trial.check(3)

@pytest.mark.seeds(3)
def test_cluster(virtual_cluster, cluster_seed):
    cluster = virtual_cluster(Teller, 2)
    assert cluster.seed == cluster_seed
    cluster[0].tell(3 + cluster_seed // 2)
    cluster.advance(1)

def test_processes(real_cluster):
    real_cluster(Teller, 2, 1)[0].tell(1)  # they cannot import this file
"""


@pytest.mark.slow
@pytest.mark.essential
def test_plugin_runs_a_users_test_file(pytester, monkeypatch):
    file = pytester.makepyfile(test_teller=USER_TEST_SOURCE)

    options = "--evidence=pages", "--seeds=4", "-Wignore", "--import-mode=importlib"
    result = pytester.runpytest_inprocess(*options)

    result.assert_outcomes(passed=3, failed=3)  # two seeds send 4, crashing a node
    result.stdout.fnmatch_lines(["FAILED *test_cluster?seed3?*"])
    again = next(one for one in result.outlines if one.startswith("p2pkit test"))
    assert evidence.replay_command(file, "trial", Path("pages")) in again
    monkeypatch.setattr("sys.argv", split(again))
    with pytest.raises(SystemExit, match="1"):
        main()


def test_an_inconclusive_trial_and_zero_seeds_do_not_pass(pytester):
    pytester.makepyfile(
        test_undecided=USER_TEST_SOURCE.partition("trial = ")[0]
        + """
from p2pkit.observe.verdict import Verdict

def test_trial():
    claim = lambda run: Verdict("decided", 0, 0)
    Trial(Teller, {"tell": lambda rng: 1}, [claim], nodes=2, lasts_s=0.2).check(2)
""",
        test_none="import pytest\n@pytest.mark.seeds(0)\ndef test(cluster_seed): pass",
    )

    options = (
        "--evidence=pages",
        "--junitxml=out.xml",
        "--continue-on-collection-errors",
    )
    result = pytester.runpytest_inprocess(*options, "-Wignore")

    result.assert_outcomes(failed=1, errors=1)
    result.stdout.fnmatch_lines(["*2 of 2 seeds are inconclusive (operations: * ok*"])
    [page] = (pytester.path / "pages").iterdir()
    assert "<h1>Inconclusive property: decided</h1>" in page.read_text()
    assert 'value="inconclusive"' in (pytester.path / "out.xml").read_text()


@pytest.mark.slow
def test_each_parameter_gets_its_report_also_without_a_cache(pytester, monkeypatch):
    monkeypatch.setattr("tempfile.tempdir", str(pytester.path))
    pytester.makepyfile(
        USER_TEST_SOURCE.partition("trial = ")[0]
        + """
@pytest.mark.parametrize("name", ["a<b", "a>b", "x" * 300])
def test_trial(name):
    Trial(Teller, {"tell": lambda rng: 4}, [], nodes=2, lasts_s=0.2).check(2)
"""
    )

    result = pytester.runpytest_inprocess("-pno:cacheprovider", "-Wignore")

    result.assert_outcomes(failed=3)
    assert len({one.name for one in pytester.path.rglob("*.html")}) == 3


OWN_OPTIONS = """
def pytest_addoption(parser):
    parser.addoption("--seeds", default="1")
    parser.addoption("--evidence")
"""
OWN_NAMES = """
import pytest

@pytest.fixture
def real_cluster():
    return "the project's"

@pytest.mark.seeds("a", "b")
def test_own_names(request, real_cluster):
    assert [one.name for one in request.node.iter_markers()] == ["seeds"]
    assert request.config.getoption("--seeds") == "5"
    assert request.config.getoption("--evidence") == "all"
"""
SEEDED = "import pytest\n@pytest.mark.seeds(1)\ndef test(cluster_seed): pass"


@pytest.mark.parametrize("folder", [".", "tests", "src/checks"])
def test_a_project_keeps_its_own_options_marker_and_fixture(pytester, folder):
    pytester.makeini(f"[pytest]\ntestpaths = {folder}")
    files = {"conftest": OWN_OPTIONS, "test_own": OWN_NAMES, "test_seeded": SEEDED}
    pytester.makepyfile(**{f"{folder}/{name}": text for name, text in files.items()})

    result = pytester.runpytest_inprocess(
        "--seeds", "5", "--evidence=all", "--p2pkit-seeds=3"
    )

    result.assert_outcomes(passed=1 + 3)


def test_the_value_of_a_short_option_is_not_taken_for_a_path(pytester):
    conftest = "def pytest_addoption(parser): parser.addoption('--own')"
    pytester.makepyfile(**{"tests/conftest": conftest, "tests/test_seeded": SEEDED})
    pytester.mkdir("pages")

    result = pytester.runpytest_inprocess(
        "--evidence", "pages", "--seeds", "2", "--own=1"
    )

    result.assert_outcomes(passed=2)


def test_hooks_use_only_the_options_of_pluggy_1_0():
    hooks = [one for one in vars(pytest_plugin).values() if hasattr(one, "pytest_impl")]

    assert hooks
    assert not any(one.pytest_impl.get("wrapper") for one in hooks)


def test_a_trial_that_overrides_the_seeds_option_is_named(pytester):
    pytester.makepyfile(
        test_counts=USER_TEST_SOURCE.partition("trial = ")[0]
        + """
trial = Trial(Teller, {"tell": lambda rng: 1}, [], nodes=2, lasts_s=0.5)

def test_own():
    trial.check(seeds=3)

def test_same():
    trial.check(seeds=2)

@pytest.mark.seeds(1)
def test_marked(cluster_seed):
    trial.check([cluster_seed])
"""
    )

    # Inside this process, pytest would warn that Hypothesis is imported already.
    result = pytester.runpytest_subprocess("--seeds=2", "-Werror")

    result.assert_outcomes(passed=4)
    [line] = [line for line in result.outlines if " overrides " in line]
    assert "test_own: trial.check(seeds=3) overrides --seeds 2" in line
