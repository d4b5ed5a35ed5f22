import pytest

from p2pkit.core.libraries import load


def test_missing_extra_error_shows_the_install_command():
    with pytest.raises(ModuleNotFoundError) as caught:
        load("no_such_package.part", "view")

    said = str(caught.value)
    assert "needs no_such_package" in said
    assert 'python -m pip install -e ".[view]"' in said


def test_installed_package_is_returned():
    assert load("json", "view").dumps([1]) == "[1]"
