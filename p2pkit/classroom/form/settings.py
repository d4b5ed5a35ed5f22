"""Change values in ``course.toml``, and keep its comments and layout."""

import re
import tomllib
from collections.abc import Mapping
from contextlib import suppress
from datetime import date
from pathlib import Path
from typing import Any

from p2pkit.classroom.form.text_file import TextFile
from p2pkit.core import LabError
from p2pkit.core.libraries import load
from p2pkit.runtime.files import normalize_newlines

Key = tuple[str, ...]
"""The parts of a dotted key."""

Value = str | date | list[str] | list[list[str]] | None
"""A new value; None removes the key."""


def change_settings(path: Path, changes: Mapping[Key, Value]) -> None:
    """Write new values; raises `LabError` and writes nothing if more would change."""
    file = TextFile(path)
    old = normalize_newlines(file.text)
    new = old
    expected = _flat(tomllib.loads(old))
    refusal = load("tomlkit", "notebook").exceptions.TOMLKitError
    for key, value in changes.items():
        expected.pop(key, None)
        if value is not None:
            expected[key] = value
        with suppress(refusal):  # the comparison below reports it
            new = _changed(new, key, value)
    if not _has_values(new, expected) or not _keeps_comments(old, new):
        edits = "; ".join(_instruction(key, value) for key, value in changes.items())
        reason = f"the layout of {path} cannot be kept; edit it by hand: {edits}"
        raise LabError(reason)
    file.save(new.replace("\n", file.newline))


def _changed(text: str, key: Key, value: Value) -> str:
    tomlkit = load("tomlkit", "notebook")
    document = tomlkit.parse(text if text.endswith("\n") or not text else f"{text}\n")
    table = document
    rest = key
    while len(rest) > 1 and rest[0] in table:
        table = table[rest[0]]
        rest = rest[1:]
    if value is None:
        del table[rest[0]]
        return _with_lost_comments(text, document.as_string())
    nested: Any = value
    for name in reversed(rest[1:]):
        # Below a dotted key, tomlkit would give a new table the wrong header.
        parent = tomlkit.table() if table is document else tomlkit.inline_table()
        nested = parent.add(name, nested)
    is_new = rest[0] not in table
    table[rest[0]] = nested
    changed: str = document.as_string()
    return _with_comments_in_place(text, changed) if is_new else changed


def _with_comments_in_place(old: str, new: str) -> str:
    """Move a new line above the comments that introduce the next table."""
    before = old.split("\n")
    lines = new.split("\n")
    pairs = enumerate(zip(before, lines, strict=False))
    index = next((n for n, (was, now) in pairs if was != now), len(before))
    if len(lines) <= len(before) or not "".join(before[index:]).lstrip().startswith(
        "["
    ):
        return new
    added = lines.pop(index)
    while index > 0 and lines[index - 1].lstrip()[:1] in ("", "#"):
        index -= 1
    return "\n".join([*lines[:index], added, *lines[index:]])


def _with_lost_comments(old: str, new: str) -> str:
    """Turn a removed line into a comment if it ended with one."""
    lines = new.splitlines(keepends=True)
    for index, line in enumerate(old.splitlines(keepends=True)):
        if not _keeps_comments(line, new):
            lines.insert(index, f"# {line}")
    return "".join(lines)


def _keeps_comments(old: str, new: str) -> bool:
    return all(
        new.count(comment) >= old.count(comment) for comment in re.findall(r"#.*", old)
    )


def _has_values(text: str, expected: Mapping[Key, Any]) -> bool:
    try:
        return _flat(tomllib.loads(text)) == expected
    except tomllib.TOMLDecodeError:
        return False


def _flat(table: Mapping[str, Any], prefix: Key = ()) -> dict[Key, Any]:
    """Return all values of nested tables by their dotted keys."""
    values: dict[Key, Any] = {}
    for name, value in table.items():
        key = (*prefix, name)
        values |= _flat(value, key) if isinstance(value, dict) else {key: value}
    return values


def _instruction(key: Key, value: Value) -> str:
    tomlkit = load("tomlkit", "notebook")
    name = tomlkit.key(key).as_string()
    if value is None:
        return f"remove {name}"
    return f"set {name} = {tomlkit.item(value).as_string()}"
