"""Recognize lab solutions, hidden cases and wrong answers by content, in any file."""

import functools
import html
import json
import re
import tarfile
import zipfile
from pathlib import Path

SOURCE = Path(__file__).parents[2] / "labs" / "source"
WORKED_EXAMPLE = "lab0_wire"  # released with its solution, to teach the tools
MATCH_LINES = 4  # consecutive lines that count as a copy; three are often an idiom
MIN_CHARACTERS = 40
SOLUTION = re.compile(r"BEGIN SOLUTION[^\n]*\n(.*?)[^\n]*END SOLUTION", re.S)
HIDDEN = re.compile(r"^lab\.hidden\(.*,.*\)$", re.M)  # one with parameters
SAYS = re.compile(r"^says = .*$", re.M)


def lines_of(name, data):
    """Return the lines of a file without white space, markup or comments."""
    text = data.decode("utf-8", errors="replace")
    if name.endswith(".ipynb"):
        text = cells_of(text)
    elif name.endswith(".html"):
        text = html.unescape(re.sub(r"<[^>]*>", "", text))
    lines = ("".join(one.partition("  #")[0].split()) for one in text.splitlines())
    return [one for one in lines if one and not one.startswith("#")]


def cells_of(notebook):
    return "\n".join("".join(one["source"]) for one in json.loads(notebook)["cells"])


def line_windows(lines, length):
    return {"".join(lines[at : at + length]) for at in range(len(lines) - length + 1)}


@functools.cache
def secrets():
    """Map each distinctive sequence of secret lines to a description of its source."""
    found = {}
    for path in SOURCE.glob("lab*/lab*.ipynb"):
        if path.stem == WORKED_EXAMPLE:
            continue
        text = cells_of(path.read_text("utf-8"))
        for block in SOLUTION.findall(text):
            lines = lines_of("", block.encode())
            for run in line_windows(lines, min(MATCH_LINES, len(lines))):
                if len(run) >= MIN_CHARACTERS:
                    found[run] = f"a solution of {path.stem}"
        for line in HIDDEN.findall(text):
            found["".join(line.split())] = f"a hidden case of {path.stem}"
    for path in SOURCE.glob("lab*/wrong/*.toml"):
        for line in SAYS.findall(path.read_text("utf-8")):
            found["".join(line.split())] = f"the wrong answer {path.name}"
    return found


def leaks(files):
    """Return a message for each secret found in the ``(name, bytes)`` pairs."""
    found = []
    for name, data in files:
        lines = lines_of(name, data)
        every = set().union(
            *(line_windows(lines, n) for n in range(1, MATCH_LINES + 1))
        )
        found += [
            f"{name}: {secrets()[one]}: {one}" for one in every & secrets().keys()
        ]
    return sorted(found)


def files_in(path):
    """Yield ``(name, bytes)`` for each file of a folder, a zip or a tar archive."""
    if path.is_dir():
        for one in path.rglob("*"):
            if one.is_file():
                yield one.relative_to(path).as_posix(), one.read_bytes()
    elif path.suffix in (".whl", ".zip"):
        with zipfile.ZipFile(path) as archive:
            yield from ((one, archive.read(one)) for one in archive.namelist())
    else:
        with tarfile.open(path) as archive:
            for one in archive:
                if one.isfile():
                    yield one.name, archive.extractfile(one).read()
