"""The extra `student` resolves to binary wheels on the platforms of docs/install.md."""

import re
import subprocess
import sys

import pytest
from packaging.utils import canonicalize_name

from tests.package.environments import CONSTRAINTS
from tests.repository import tree

MAKEFILE = (tree.ROOT / "Makefile").read_text("utf-8")
(NEWEST_MINOR,) = re.findall(r"(?m)^NEWEST := 3\.(\d+)$", MAKEFILE)
PYTHONS = [f"3.{minor}" for minor in range(14, int(NEWEST_MINOR) + 1)]
OLDEST, NEWEST = PYTHONS[0], PYTHONS[-1]
PLATFORMS = {
    "x86_64-manylinux_2_28": PYTHONS,
    "aarch64-manylinux_2_28": PYTHONS,
    "x86_64-apple-darwin": [OLDEST, NEWEST],
    "aarch64-apple-darwin": [OLDEST, NEWEST],
    "x86_64-pc-windows-msvc": [OLDEST, NEWEST],
    "aarch64-pc-windows-msvc": [OLDEST, NEWEST],
}
TARGETS = [(name, python) for name in PLATFORMS for python in PLATFORMS[name]]


def pinned_names(requirements):
    return set(map(canonicalize_name, re.findall(r"^([\w.-]+)==", requirements, re.M)))


@pytest.mark.installs
@pytest.mark.timeout(900)
@pytest.mark.parametrize(("platform", "python"), TARGETS)
def test_student_resolves_to_binary_wheels(uv, platform, python):
    """If the pinned versions resolve, so does an install without pins."""
    target = ["--python-platform", platform, "--python-version", python]
    wanted = ["pyproject.toml", "--extra=student", "--only-binary=:all:"]
    wanted += ["-c", CONSTRAINTS]

    resolved = uv("pip", "compile", *wanted, *target, MACOSX_DEPLOYMENT_TARGET="12.0")

    assert "\njupyterlab==" in resolved
    assert pinned_names(resolved) <= pinned_names(CONSTRAINTS.read_text("utf-8"))


@pytest.mark.slow
def test_the_short_list_for_other_platforms_finds_its_tests_and_fixtures():
    arguments = ["@tests/package/short_list.txt", "--setup-plan", "-q"]
    command = [sys.executable, "-m", "pytest", *arguments]

    done = subprocess.run(command, cwd=tree.ROOT, capture_output=True, text=True)

    assert done.returncode == 0, done.stdout + done.stderr
