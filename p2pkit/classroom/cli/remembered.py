"""The options of `p2pkit grade` that its output folder remembers."""

from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING

from p2pkit.cli.guard import fail, warn

if TYPE_CHECKING:
    from p2pkit.classroom.grading.settings import Settings

MEMOS = {
    "roster": "roster-path.txt", "column": "roster-column.txt",
    "names": "names-path.txt", "overrides": "overrides-path.txt",
    "personal": "personal.txt",
}  # fmt: skip
"""The files in which the output folder remembers options."""


def table_options(
    settings: Settings, **passed: Path | str | bool | None
) -> dict[str, Path | str | bool]:
    """Return the given options for tables, and earlier ones that the settings lack.

    A regrade that omits an option must not silently undo the teacher's changes.
    """
    memos = {name: settings.out / file for name, file in MEMOS.items()}
    last = {
        name: memo.read_text("utf-8") for name, memo in memos.items() if memo.is_file()
    }
    for name in last.keys() - {"column", "personal"}:
        last[name] = str(settings.out.resolve().parent / last[name])
    roster = passed["roster"] or (settings.roster if "roster" in last else None)
    if roster and str(Path(str(roster)).resolve()) != last.get("roster"):
        last.pop("column", None)  # it was another table's
    options: dict[str, Path | str | bool] = {
        name: value for name, value in passed.items() if value
    }
    for name, text in last.items():
        if name in options or getattr(settings, name):
            continue
        plain: dict[str, str | bool] = {"column": text, "personal": True}
        options[name] = plain.get(name, Path(text))
        if name not in plain and not Path(text).is_file():
            fail(
                f"earlier grades used the {name} in {text}, which is missing: pass "
                f"--{name} FILE, or delete {memos[name]} to do without"
            )
    return options


def remember(options: Mapping[str, Path | str | bool], out: Path) -> None:
    """Store the options for tables; what the settings name is never remembered."""
    from p2pkit.runtime.files import replace_file

    home = out.resolve().parent  # a copy of this folder must use its own tables
    for name, file in MEMOS.items():
        if value := options.get(name):
            text = value.resolve() if isinstance(value, Path) else value
            if isinstance(text, Path) and text.is_relative_to(home):
                text = text.relative_to(home)
            earlier = (out / file).is_file() and (out / file).read_text("utf-8")
            if name in ("names", "overrides") and earlier and earlier != str(text):
                warn(f"--{name} {text} replaces {earlier}, for all labs")
            replace_file(out / file, str(text).encode())
        elif (out / file).is_file():
            warn(f"the earlier --{name} is no longer used")
            (out / file).unlink()
