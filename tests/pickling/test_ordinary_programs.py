"""Whole programs whose protocol or sweep is in a module, each in its own interpreter.

In ``data/ordinary_programs.txt``, ``### name [arguments of python]`` begins a program
with its ``main.py``, ``#-- path`` begins another file, and ``#= case: text`` is what
the program must report under that name. What precedes the first program is shared.
"""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

import p2pkit

pytestmark = [pytest.mark.sockets, pytest.mark.slow]

TEXT = (Path(__file__).parents[1] / "data" / "ordinary_programs.txt").read_text()
SHARED, *PROGRAMS = re.split(r"^### ", TEXT, flags=re.M)

LONG = {
    "argparse_mod", "autoreload", "bigtable", "changed_values", "edited_file", "exotic",
    "memmap", "mocksweep", "noisy_top_level", "pyd", "pytestmod", "scipyrng",
    "sweep_modrng", "unittestmod", "workers",
}  # fmt: skip
LIBRARIES = {"pyd": ["pydantic", "sortedcontainers"], "workers": ["distributed"]}


def files_of(text):
    parts = re.split(r"^#-- (.*)\n", text, flags=re.M)
    return {"main.py": parts[0], **dict(zip(parts[1::2], parts[2::2], strict=True))}


def case(program):
    line, body = program.split("\n", 1)
    name, *arguments = line.split()
    marks = [pytest.mark.thorough, pytest.mark.timeout(240)] if name in LONG else []
    return pytest.param(name, arguments or ["main.py"], body, id=name, marks=marks)


@pytest.mark.parametrize(("name", "arguments", "body"), list(map(case, PROGRAMS)))
def test_program_reports_the_values_of_its_modules(tmp_path, name, arguments, body):
    for library in LIBRARIES.get(name, ()):
        pytest.importorskip(library)
    shared = files_of(SHARED)
    files = shared | files_of(re.sub(r"^#= .*\n", "", body, flags=re.M))
    files["main.py"] = shared["main.py"] + files["main.py"]
    for path, text in files.items():
        (tmp_path / path).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / path).write_text(text)
    report = tmp_path / "report.txt"
    report.touch()
    env = os.environ | {
        "REPORT": str(report),
        "PYTHONPATH": str(Path(p2pkit.__file__).parents[1]),
    }

    done = subprocess.run(
        [sys.executable, *arguments],
        cwd=tmp_path,
        env=env,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
    )

    reported = dict(line.split(": ", 1) for line in report.read_text().splitlines())
    expected = dict(re.findall(r"^#= (\w+): (.*)", body, flags=re.M))
    assert reported == expected, done.stdout + done.stderr
