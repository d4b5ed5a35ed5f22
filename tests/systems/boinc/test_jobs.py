"""A jobs file in any common encoding becomes a standalone Python program."""

import subprocess
import sys

import pytest

from p2pkit.core import LocalProtocolError
from p2pkit.systems.boinc.cli import read_jobs

JOBS = "def greet(name):\n    return 'olé ' + name\n\ndef inputs():\n    yield 'Ann'\n"


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_jobs_file_parses_the_same_in_any_encoding_and_line_ending(tmp_path, encoding):
    (tmp_path / "a.py").write_text(JOBS, "utf-8")
    (tmp_path / "b.py").write_text(JOBS, encoding, newline="\r\n")

    assert read_jobs(tmp_path / "a.py") == read_jobs(tmp_path / "b.py")


def test_generated_program_needs_no_installed_package(tmp_path):
    (tmp_path / "a.py").write_text(JOBS, "utf-8")
    _, program, (data,) = read_jobs(tmp_path / "a.py")
    (tmp_path / "in").write_bytes(data)

    subprocess.run([sys.executable, "-IS"], input=program, cwd=tmp_path, check=True)

    assert (tmp_path / "out").read_text() == r'"ol\u00e9 Ann"'


@pytest.mark.parametrize(
    ("source", "said"),
    [
        ("", "must define a function `job"),
        ("job, inputs = abs, 3", "a list `inputs`"),
        ("def job(", "SyntaxError"),
        ("\n1 / 0", "ZeroDivisionError.* line 2"),
        ("job, inputs = abs, [print]", "inputs cannot be sent"),
    ],
)
def test_invalid_jobs_file_raises_a_clear_error(tmp_path, source, said):
    (tmp_path / "a.py").write_text(source)

    with pytest.raises(LocalProtocolError, match=said):
        read_jobs(tmp_path / "a.py")
