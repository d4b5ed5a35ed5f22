"""Power failures undo a change of names until its own directory is synced."""

import os
import shutil

import pytest

from p2pkit.aio import AsyncioNode
from p2pkit.harness import Case, Step, Trial
from tests.harness.planted import sync_path

pytestmark = pytest.mark.slow

SEEDS = 12
STEPS = Step(0.1, "call", (0, "save_value")), Step(0.2, "power", (0,), 0.1)


def write(path, data=b"new"):
    path.write_bytes(data)
    sync_path(path)


def replace(root, *synced, draft="data/draft"):
    write(root / draft)
    os.replace(root / draft, root / "data/value")
    for name in synced:
        sync_path(root / name)


def create(root, name, *synced):
    (root / name).parent.mkdir(exist_ok=True)
    write(root / name)
    for one in synced:
        sync_path(root / one)


def rename_directory(root, *synced):
    create(root, "draft/value", *synced)
    os.rename(root / "draft", root / "final")
    sync_path(root)


def recreate_directory(root, *synced):
    shutil.rmtree(root / "data")
    create(root, "data/value", *synced)


def move(root, *synced):
    os.rename(root / "data/value", root / "other/value")
    for name in synced:
        sync_path(root / name)


def survivors(action, *args, **keywords):
    """Return each different set of files that a power failure leaves after `action`."""
    found = set()

    class Store(AsyncioNode):
        async def start(self, peers):
            if not (self.folder / "other").exists():
                create(self.folder, "data/value")
                write(self.folder / "data/value", b"old")
                (self.folder / "other").mkdir()
                write(self.folder / "unrelated")
                os.sync()

        async def save_value(self):
            action(self.folder, *args, **keywords)

        async def values(self):
            return tuple(
                f"{path.parent.name}={path.read_text()}"
                for path in sorted(self.folder.rglob("value"))
            )

    def note(cluster):
        found.add(" ".join(cluster[0].values()))
        return True

    trial = Trial(Store, {"save_value": None}, [note], nodes=1, recovers=False)
    for seed in range(SEEDS):
        trial.play(Case(seed, 1, STEPS))
    return found


@pytest.mark.parametrize("synced", [".", "other", "unrelated", "data/value"])
def test_a_sync_of_anything_else_leaves_a_rename_undone(synced):
    assert survivors(replace, synced) == {"data=old", "data=new"}


def test_a_rename_is_durable_once_the_directory_of_its_new_name_is_synced():
    assert survivors(replace, "data") == {"data=new"}
    assert survivors(replace, "data", draft="other/draft") == {"data=new"}
    assert "data=old" in survivors(replace, "other", draft="other/draft")


def test_a_new_file_needs_a_sync_of_its_directory():
    assert "data=old" in survivors(create, "other/value")
    assert survivors(create, "other/value", "other") == {"data=old other=new"}


def test_a_new_directory_needs_a_sync_of_its_parent():
    assert "data=old" in survivors(create, "more/value", "more")
    assert survivors(create, "more/value", "more", ".") == {"data=old more=new"}


def test_a_renamed_directory_keeps_the_names_that_were_synced_in_it():
    assert survivors(rename_directory, "draft") == {"data=old final=new"}
    assert "data=old" in survivors(rename_directory)


def test_a_directory_that_replaces_a_removed_one_is_new():
    assert survivors(recreate_directory, "data", ".") == {"data=new"}
    assert survivors(recreate_directory, "data") > {"data=new"}


def test_a_moved_file_is_always_in_exactly_one_directory():
    assert survivors(move, "data") == {"data=old", "other=old"}
    assert survivors(move, "other") == {"other=old"}


def test_a_sync_of_everything_covers_all_directories():
    def save(root):
        create(root, "more/value")
        os.sync()

    assert survivors(save) == {"data=old more=new"}
