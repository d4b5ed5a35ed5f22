"""Run the steps of the page "Test your protocol" and check its documented output."""

import sys
from pathlib import Path
from types import ModuleType
from typing import Any

import pytest

from p2pkit.harness.cli.trials import run_trials
from tests.docs.blocks import BLOCK, PAGE, matches
from tests.support.strict_log import STRICT_LOG

pytestmark = [pytest.mark.sockets, STRICT_LOG]


def fixed_source(files: dict[str, str]) -> str:
    """Return shared.py with the fix that the page gives."""
    kept = files["shared.py"].partition("    def save(self)")[0]
    return f"from ast import literal_eval\n{kept}{files['the end of shared.py']}"


@pytest.mark.slow
def test_example_bug_is_found_and_the_documented_fix_passes(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    blocks = BLOCK.findall(PAGE.read_text(encoding="utf-8"))
    files = {title: text for _, title, text in blocks if title}
    wrong, right = [text for kind, _, text in blocks if kind == "text"]
    monkeypatch.chdir(tmp_path)
    file, tested = Path("shared.py"), Path("test_shared.py")
    file.write_text(files["shared.py"])
    tested.write_text(files["test_shared.py"])

    with pytest.raises(SystemExit):
        run_trials(tested, 100, None)
    found = capsys.readouterr().out
    file.write_text(fixed_source(files))
    monkeypatch.delitem(sys.modules, "shared")
    run_trials(tested, 100, None)

    assert matches(wrong, found), found
    assert matches(right, capsys.readouterr().out)


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_the_search_of_the_fixed_example_is_complete(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    blocks = BLOCK.findall(PAGE.read_text(encoding="utf-8"))
    files = {title: text for _, title, text in blocks if title}
    shared = ModuleType("shared")
    monkeypatch.setitem(sys.modules, "shared", shared)
    exec(fixed_source(files), vars(shared))
    names: dict[str, Any] = {}
    exec(files["test_shared.py"], names)

    result = names["trial"].explore(within_s=280)

    assert result.outcome == "complete", result
