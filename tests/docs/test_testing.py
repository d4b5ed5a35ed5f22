"""Run the steps of the page "Test your protocol" and check its documented output."""

import sys
from pathlib import Path

import pytest

from p2pkit.harness.cli.trials import run_trials
from tests.docs.blocks import BLOCK, PAGE, matches
from tests.support.strict_log import STRICT_LOG

pytestmark = [pytest.mark.sockets, STRICT_LOG]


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
    kept = files["shared.py"].partition("    def save(self)")[0]
    file.write_text(
        f"from ast import literal_eval\n{kept}{files['the end of shared.py']}"
    )
    monkeypatch.delitem(sys.modules, "shared")
    run_trials(tested, 100, None)

    assert matches(wrong, found), found
    assert matches(right, capsys.readouterr().out)
