import pytest


@pytest.fixture(autouse=True)
def laptop(tmp_path, monkeypatch):
    """Return a function that moves the test to another laptop: a home of its own."""

    def move_to(name):
        (home := tmp_path / name).mkdir(exist_ok=True)
        monkeypatch.setenv("HOME", str(home))
        monkeypatch.setenv("USERPROFILE", str(home))

    move_to("first")
    return move_to
