"""Old import paths work, and the rules that named them cover the moved modules."""

import os
import pickle
import re
import subprocess
import sys
import tomllib
import zipfile
from dataclasses import replace
from importlib import import_module
from pathlib import Path

import pytest

from p2pkit import _aliases
from p2pkit.classroom import listing
from p2pkit.classroom.labs.lab import find
from p2pkit.classroom.sandbox.guards import is_allowed
from p2pkit.cluster.processes.pickling import protocol_package
from p2pkit.core import LabError
from p2pkit.harness import LocalSubject
from p2pkit.protocols import PROTOCOLS, describe, named

ROOT = Path(__file__).parents[2]
OLD_MODULES = (ROOT / "tests/data/modules_3ed881f.txt").read_text().split()
OLD_PROTOCOLS = [one for one in OLD_MODULES if one.startswith("p2pkit.protocols.")]
PICKING = "p2pkit.protocols.bittorrent.picking"


def python(source, *arguments):
    command = [sys.executable, "-W", "error", "-c", source, *arguments]
    return subprocess.check_output(command, text=True, cwd=ROOT)


@pytest.mark.slow
def test_every_old_module_path_is_an_alias_of_the_new_one():
    source = """
import sys
from importlib import import_module
from p2pkit._aliases import MODULES, resolve
for old in sys.argv[1:]:
    module = import_module(old)
    assert MODULES.get(old) == "" or module.__name__ == resolve(old), old
files = [vars(one).get("__file__") for one in {*sys.modules.values()}]
ours = [one for one in files if one and "p2pkit" in one]
print(len(ours) - len(set(ours)))
"""
    assert python(source, *OLD_MODULES) == "0\n"  # files that were loaded twice


@pytest.mark.parametrize("path", _aliases.NAMES)
def test_moved_name_is_still_importable_from_its_old_module(path):
    module, _, name = path.rpartition(".")
    current = getattr(import_module(_aliases.NAMES[path]), name)

    starred = {}
    exec(f"from {module} import *", starred)

    assert getattr(import_module(module), name) is current
    assert starred[name] is current
    assert re.search(rf"(def|class) {name}\b", str(listing(module, name)))


@pytest.mark.slow
def test_an_old_package_is_an_attribute_of_its_parent():
    source = """
import p2pkit.classroom, p2pkit.protocols, p2pkit.view
print(p2pkit.volunteers.map.__name__, p2pkit.protocols.bitcoin.COIN)
print(p2pkit.view.systems.chain.block_tree.__name__, p2pkit.classroom.swarm.__name__)
"""
    assert python(source).split() == [
        "map", "100000000", "block_tree", "p2pkit.systems.bittorrent.experiments"
    ]  # fmt: skip


def test_star_import_still_gives_the_modules_that_left_the_view_package():
    starred = {}
    exec("from p2pkit.view import *", starred)

    assert {"byte_map", "ring_figures", "watch"} <= starred.keys()


@pytest.mark.slow
def test_old_module_path_still_runs_as_a_script():
    command = [sys.executable, "-m", "p2pkit.view.systems.routers"]

    assert subprocess.run(command, cwd=ROOT, capture_output=True).stderr == b""


def test_an_unknown_module_below_an_old_path_is_not_found():
    with pytest.raises(ModuleNotFoundError, match=r"p2pkit\.protocols\.bitcoin\.nope"):
        import_module("p2pkit.protocols.bitcoin.nope")


def test_stored_class_paths_resolve():
    old = "p2pkit.protocols.dynamo.node"

    assert pickle.loads(f"c{old}\nDynamo\n.".encode()) is PROTOCOLS["dynamo"]
    assert named(f"{old}.Dynamo") is PROTOCOLS["dynamo"]


@pytest.mark.parametrize("name", PROTOCOLS)
def test_a_protocol_keeps_its_description_and_is_found_by_its_class_path(name):
    kind = PROTOCOLS[name]

    assert describe(kind).hints
    assert named(f"{kind.__module__}.{kind.__qualname__}") is kind
    assert kind.__module__ in protocol_package(kind.__module__)


@pytest.mark.slow
def test_a_method_assigned_in_a_cell_reaches_the_host_processes():
    source = """
from p2pkit import Cluster
from p2pkit.protocols import Crdt
from p2pkit.systems.storage.crdt.types import PNCounter
PNCounter.value = lambda self: "assigned"
with Cluster(Crdt, 1, 1, progress="none") as cluster:
    cluster[0].increment("visits")
    print(cluster[0].count("visits"))
"""
    assert python(source) == "assigned\n"


def test_every_old_listing_name_shows_its_module():
    for old in OLD_PROTOCOLS:
        shown = listing(old.removeprefix("p2pkit.protocols."))
        assert shown.path == Path(import_module(old).__file__), old


LISTED_PRIVATE_PARTS = [
    ("chord.stabilize", "Stabilizer._believe"),
    ("gnutella.dynamic_guide", "Guide._widen"),
    ("gnutella.expanding_ring", "ExpandingRing._ask"),
    ("hashing.maglev", "_fill"),
    ("p2pkit.attacks.eclipse", "Eclipse._lie"),
    ("p2pkit.classroom.dht_comparison", "_look_up"),
    ("rumor.naive", "NaiveGossip._hear"),
    ("rumor.naive", "NaiveGossip._on_rumor"),
    ("swim.detector", "Detector._ask_helpers"),
    ("swim.detector", "Detector._begin"),
    ("swim.detector", "Detector._probe_indirectly"),
    ("swim.healing", "Healing._tell"),
    ("swim.heartbeats", "Heartbeats._on_period"),
    ("traversal.allocation", "Allocation._on_datagram"),
]
"""The private names that the lectures of released versions pass to `listing`."""


def load_renames():
    return tomllib.loads((ROOT / "p2pkit/classroom/renamed_parts.toml").read_text())


@pytest.mark.parametrize(("module", "part"), LISTED_PRIVATE_PARTS)
def test_a_private_part_that_a_released_lecture_listed_is_still_found(module, part):
    assert "def " in str(listing(module, part))


def test_no_other_private_name_has_an_entry_for_its_rename():
    old_names = {old for renamed in load_renames().values() for old in renamed}
    private = {old for old in old_names if re.search(r"(^|\.)_", old)}

    assert private <= {part for _, part in LISTED_PRIVATE_PARTS}


@pytest.mark.slow
def test_a_renamed_class_or_method_is_listed_by_its_old_name():
    table = load_renames()

    for package, merged in table.pop("merged").items():
        for old, new in merged.items():
            assert listing(f"{package}.{old}").path.stem == new
    for module, renamed in table.items():
        for old, new in renamed.items():
            name = re.split("[.:]", new)[-1]
            assert re.search(rf"(def|class) {name}\b", str(listing(module, old))), old


@pytest.mark.parametrize(
    ("old", "now"),
    [
        (
            ("hashing.jump", "Jump.with_nodes"),
            ("hashing.placement", "Placement.with_nodes"),
        ),
        (("gnutella.library", "words"), ("keywords", "words")),
        (
            ("chord.member", "ChordMember.stabilize"),
            ("chord.member", "Chord.stabilize"),
        ),
        (("kademlia.dht", "Kademlia.put"), ("kademlia.node", "Kademlia.put")),
        (
            ("p2pkit.attacks.relaying", "PollutingRelay.send"),
            ("p2pkit.systems.streaming.attacks", "PollutingRelay.send"),
        ),
    ],
)
def test_source_listing_finds_a_moved_or_inherited_member_in_its_new_file(old, now):
    shown, expected = listing(*old), listing(*now)

    assert (shown.path, shown.source) == (expected.path, expected.source)


def test_boinc_work_unit_keeps_an_alias_for_its_renamed_task_query():
    unit = import_module("p2pkit.protocols.boinc.database").Unit

    assert unit.having is unit.tasks_in


def test_an_unknown_listing_offers_the_modules_of_every_protocol():
    with pytest.raises(LabError) as error:
        listing("nope")
    offered = str(error.value).partition("there are ")[2].split(", ")

    shown = {listing(one).path for one in offered}
    assert shown >= {Path(import_module(one).__file__) for one in OLD_PROTOCOLS}


def test_the_sandbox_allows_moved_protocols_but_not_the_rest_of_their_system():
    assert all(is_allowed(x) and is_allowed(_aliases.resolve(x)) for x in OLD_PROTOCOLS)
    assert not is_allowed("p2pkit.systems.bittorrent.service.torrents")
    assert not is_allowed("p2pkit.systems.bittorrent.experiments")


@pytest.mark.parametrize("path", [PICKING, _aliases.resolve(PICKING)])
@pytest.mark.parametrize(
    "closed",
    [find("lab8_swarm").all_closed, ["p2pkit.protocols"], [PICKING]],
    ids=["lab", "package", "module"],
)
def test_lab_rejects_an_answer_importing_a_banned_module_that_has_moved(path, closed):
    namespace = {"__name__": "solution"}
    exec(
        f"from {path} import rarest_first as f\ndef pick(): return f.__name__",
        namespace,
    )

    assert LocalSubject(namespace).call("pick") == "rarest_first"
    with pytest.raises(LabError, match="which this lab forbids"):
        LocalSubject(namespace, closed).call("pick")


def test_banning_the_classroom_package_also_bans_modules_moved_out_of_it():
    lab = replace(find("lab10_chain"), closed=("p2pkit.classroom",))
    namespace = {"__name__": "solution"}
    exec("from p2pkit.classroom.chain import fork_probability as answer", namespace)

    with pytest.raises(LabError, match="which this lab forbids"):
        LocalSubject(namespace, lab.all_closed).call("answer", 1.0, 1.0)


# Reading them would take most of the time, and the test reveals none of their types.
SKIP_LARGE_LIBRARIES = """
[mypy]
[mypy-IPython.*,dask.*,distributed.*,networkx.*,numpy.*,pandas.*,rich.*,scapy.*]
follow_imports = skip
follow_imports_for_stubs = True
"""


@pytest.mark.timeout(240)
@pytest.mark.slow
def test_type_checkers_see_old_paths_in_the_wheel(tmp_path):
    build = [sys.executable, "-m", "hatchling", "build", "-t", "wheel", "-d", tmp_path]
    subprocess.run(build, cwd=ROOT, check=True, capture_output=True)
    zipfile.ZipFile(next(tmp_path.glob("*.whl"))).extractall(tmp_path)
    (tmp_path / "old.py").write_text(
        "from p2pkit.protocols.bitcoin.rules import subsidy\n"
        "from p2pkit.protocols.kademlia.restraint import ResponseLimiter\n"
        "from p2pkit.view.systems.delivery import patched\n"
        "from p2pkit.core.topologies import read_links\n"
        "from p2pkit.attacks import Polluter\n"
        "from p2pkit.cluster import Server\n"
        "class Mine(Server): ...\n"
        "reveal_type((subsidy(1, 1), read_links(''), patched, Polluter))\n"
    )
    (tmp_path / "mypy.ini").write_text(SKIP_LARGE_LIBRARIES)
    check = [
        sys.executable,
        "-m",
        "mypy",
        "--strict",
        "--follow-imports=silent",
        f"--cache-dir={os.devnull}",
        "old.py",
    ]

    found = subprocess.run(check, cwd=tmp_path, capture_output=True, text=True)

    assert found.returncode == 0, found.stdout
    assert "Revealed type" in found.stdout
    assert not re.search(r"[\[ ]Any[,\]]", found.stdout), found.stdout
