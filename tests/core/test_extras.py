import shlex
import shutil
import sys

import pytest

from p2pkit.core import libraries
from p2pkit.core.libraries import install_line, load

PYTHON = "/my course/bin/python"


def test_missing_extra_error_shows_the_install_command():
    with pytest.raises(ModuleNotFoundError) as caught:
        load("no_such_package.part", "view")

    assert "needs no_such_package" in str(caught.value)
    assert str(caught.value).endswith(install_line("view"))


@pytest.mark.parametrize("is_checkout", [True, False])
@pytest.mark.parametrize(
    ("tools", "start"),
    [
        ({"pip", "uv"}, [PYTHON, "-m", "pip", "install"]),
        ({"uv"}, ["uv", "pip", "install", "--python", PYTHON]),
        (set(), [PYTHON, "-m", "ensurepip", "&&", PYTHON, "-m", "pip", "install"]),
    ],
)
def test_install_command_names_this_python_and_an_installer_that_exists(
    monkeypatch, tmp_path, tools, start, is_checkout
):
    root = tmp_path.resolve() / "my clone"
    root.mkdir()
    if is_checkout:
        (root / "pyproject.toml").touch()
    with monkeypatch.context() as patch:
        patch.setattr(libraries, "__file__", str(root / "p2pkit/core/libraries.py"))
        patch.setattr(libraries, "find_spec", {tool: tool for tool in tools}.get)
        patch.setattr(shutil, "which", {tool: tool for tool in tools}.get)
        patch.setattr(sys, "executable", PYTHON)
        command = install_line("view")

    target = ["-e", f"{root}[view]"] if is_checkout else ["p2pkit[view]"]
    assert shlex.split(command) == [*start, *target]


def test_installed_package_is_returned():
    assert load("json", "view").dumps([1]) == "[1]"
