"""The registry finds protocols by name, entry point and file, and loads them lazily."""

import subprocess
import sys
from pathlib import Path

import pytest

from p2pkit import addons
from p2pkit.classroom import listing
from p2pkit.core import LocalProtocolError
from p2pkit.harness.cli.trials import run_trials
from p2pkit.observe.capture.byte_slices import ByteSlices
from p2pkit.observe.capture.wires import wire_of
from p2pkit.protocols import PROTOCOLS, Kademlia, describe, named, registry

SOURCE = """from p2pkit.protocols import Kademlia
class First(Kademlia):
    def wave(self): ...
"""


@pytest.fixture
def folder(tmp_path, monkeypatch):
    """Provide a temporary working directory and unload its modules afterwards."""
    monkeypatch.setattr(sys, "path", list(sys.path))
    monkeypatch.chdir(tmp_path)
    yield tmp_path
    for file in tmp_path.glob("my*.py"):
        sys.modules.pop(file.stem, None)
    addons._installed_entry_points.cache_clear()


def install(folder, package, line):
    info = folder / f"{package}-1.dist-info"
    info.mkdir()
    (info / "METADATA").write_text(f"Name: {package}\n")
    (info / "entry_points.txt").write_text(f"[p2pkit.protocols]\n{line}\n")
    sys.path.insert(0, str(folder))
    addons._installed_entry_points.cache_clear()


@pytest.mark.parametrize("name", PROTOCOLS)
def test_references_in_descriptions_can_be_loaded(name):
    it = describe(PROTOCOLS[name])

    for one in filter(None, (it.service, it.recovery)):
        assert callable(registry.load(one, name))


@pytest.mark.parametrize("typed", ["my proto-2.py:First", "./my proto-2.py"])
def test_protocol_class_is_loaded_from_a_file_path(folder, typed):
    (folder / "my proto-2.py").write_text(SOURCE, encoding="utf-8-sig")

    name, kind = registry.find(typed)

    assert (name, kind.__base__) == ("First", Kademlia)
    assert str(listing(typed)).startswith("class First")
    assert str(listing(typed, "wave")).strip() == "def wave(self): ..."


@pytest.mark.parametrize(
    ("source", "typed", "message"),
    [
        (SOURCE, "other.py:First", "there is no file other.py"),
        (SOURCE, "my_own.py:Frist", "has no class Frist: write my_own.py:First"),
        (SOURCE + "class Second(First): ...", "my_own.py", "First or my_own.py:Second"),
        ("x = 1", "my_own.py:x", "my_own.py:x is not a protocol"),
        ("\n1 / 0", "my_own.py:First", "ZeroDivisionError.*line 2 of my_own.py"),
        ("def (", "my_own.py:First", "SyntaxError.*line 1"),
        (SOURCE, "sys.py:First", "'sys' is taken or invalid; rename the file"),
    ],
)
def test_error_names_the_problem_with_a_protocol_file(folder, source, typed, message):
    for name in ("my_own.py", "sys.py"):
        (folder / name).write_text(source)

    with pytest.raises(LocalProtocolError, match=message):
        registry.find(typed)


def test_a_package_adds_a_protocol_but_replaces_none(folder):
    (folder / "my_own.py").write_text(SOURCE)
    install(folder, "one", "first = my_own:First\nkademlia = my_own:First")

    assert named("my_own.First") is PROTOCOLS["first"]
    assert PROTOCOLS["kademlia"] is Kademlia


def test_a_broken_or_ambiguous_entry_point_fails_only_when_it_is_used(folder):
    install(folder, "one", "broken = nowhere:Class\ntwice = a:A")
    install(folder, "two", "twice = b:B")

    assert registry.find("Kademlia") == ("kademlia", Kademlia)
    with pytest.raises(LocalProtocolError, match="'broken' from nowhere:Class"):
        PROTOCOLS["broken"]
    with pytest.raises(LocalProtocolError, match="registered as both"):
        PROTOCOLS["twice"]


def test_protocol_name_read_from_a_file_imports_no_unregistered_module(folder):
    (folder / "my_own.py").write_text(SOURCE)
    sys.path.insert(0, str(folder))

    assert named("my_own.First") is None
    assert "my_own" not in sys.modules
    assert wire_of("my_own.First").types(ByteSlices.of([b"\xe3hi"])).name(0) == (
        "unknown protocol"
    )


def test_a_subclass_inherits_the_description_under_its_own_name():
    class Mine(Kademlia):
        description = "prose that an older program keeps here"

    assert describe(Mine).title == "Mine"
    assert describe(Mine).actions == describe(Kademlia).actions


def test_description_can_be_a_lazy_import_path(folder):
    (folder / "my_own.py").write_text(SOURCE + '    description = "my_lazy:IT"')
    (folder / "my_lazy.py").write_text(
        "from p2pkit.core.description import Description\nIT = Description('Lazy')"
    )
    _, kind = registry.find("my_own.py")

    assert "my_lazy" not in sys.modules
    assert describe(kind).title == "Lazy"


@pytest.mark.slow
def test_reading_a_kademlia_capture_loads_no_other_protocol():
    program = """
import sys
from p2pkit.observe.capture import Packets
packets = Packets.sample("kademlia")
packets.messages(), packets[0]
print(*{x.split(".")[2] for x in sys.modules if x.startswith("p2pkit.protocols.")})
"""
    loaded = subprocess.check_output([sys.executable, "-c", program], text=True)

    shared = {
        "lookup_drawing",
        "recovery",
        "registry",
        "rejoining",
        "scripts",
        "sequences",
        "sorted_ids",
        "wording",
    }
    assert set(loaded.split()) == {"kademlia", *shared}


@pytest.mark.slow
def test_the_trial_of_a_registered_protocol_runs_by_its_name(folder, capsys):
    declares = """    description = Description(trial="my_own:TRIAL")
TRIAL = WHOLE["kademlia"].of(First)
"""
    imports = "from p2pkit.core.description import Description\n"
    imports += "from p2pkit.harness.zoo import WHOLE\n"
    (folder / "my_own.py").write_text(imports + SOURCE + declares)
    install(folder, "one", "first = my_own:First")

    for name in ("first", "rumor"):
        run_trials(Path(name), 1, None)
        assert "hold" in capsys.readouterr().out
    with pytest.raises(SystemExit):
        run_trials(Path("tracker"), 1, None)
    assert "tracker declares no trial" in capsys.readouterr().err
