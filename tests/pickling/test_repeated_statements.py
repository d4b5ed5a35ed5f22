"""What cannot be copied from a module is made again in a host, or refused by name."""

import decimal
import importlib
import importlib.util
import json
import os
import random
import sys
from pathlib import Path

import pytest

from p2pkit import Cluster
from p2pkit.core import ClusterError, Message, MsgpackCodec, Protocol, Settings
from p2pkit.harness import sweep
from tests.pickling.own_modules import PEER, answer_of
from tests.pickling.own_modules import load as load

pytestmark = [pytest.mark.sockets, pytest.mark.slow]


def edit(module, old, new):
    path = Path(module.__file__)
    later_s = path.stat().st_mtime + 10
    assert old in path.read_text()
    path.write_text(path.read_text().replace(old, new))
    os.utime(path, (later_s, later_s))


REGISTERED = """
from collections.abc import Mapping, Sequence

class Log:
    pass

Sequence.register(Log)

def answer():
    return f"{isinstance(Log(), Sequence)} {isinstance(Log(), Mapping)}"

def run(seed):
    return {"result": answer()}
"""


@pytest.mark.parametrize("is_cached", [True, False])
@pytest.mark.parametrize("new", ["Mapping.register(Log)", "", "not Python at all"])
def test_hosts_repeat_the_registration_that_has_run(load, monkeypatch, new, is_cached):
    monkeypatch.setattr(sys, "dont_write_bytecode", not is_cached)
    mine = load(REGISTERED)
    edit(mine, "Sequence.register(Log)", new)

    assert answer_of(mine) == "True False"


def test_a_cached_sweep_follows_a_reloaded_registration(load, tmp_path):
    mine = load(REGISTERED)

    def result():
        return sweep(mine.run, {}, 1, cache=tmp_path / "cache").result[0]

    first = result()
    edit(mine, "Sequence.register", "Mapping.register")
    importlib.reload(mine)

    assert (first, result()) == ("True False", "False True")


def test_an_edit_is_refused_where_the_loaded_source_is_lost(tmp_path, monkeypatch):
    monkeypatch.setattr(sys, "dont_write_bytecode", False)
    (tmp_path / "plugin.py").write_text(PEER + REGISTERED)
    spec = importlib.util.spec_from_file_location("plugin", tmp_path / "plugin.py")
    plugin = importlib.util.module_from_spec(spec)
    monkeypatch.setitem(sys.modules, "plugin", plugin)
    spec.loader.exec_module(plugin)
    assert answer_of(plugin) == "True False"
    edit(plugin, "Sequence.register", "Mapping.register")

    with pytest.raises(ClusterError, match=r"register\(Log\).*reload\(plugin\)"):
        answer_of(plugin)


def test_a_layer_is_bound_though_no_method_names_it(load):
    layers = (
        "from scapy.fields import ShortField\nfrom scapy.packet import Packet\n"
        "class Probe(Packet):\n    fields_desc = [ShortField('hops', 0)]\n"
    )
    mine = load(
        "import tools\nfrom scapy.layers.inet import UDP\n"
        "from scapy.packet import bind_layers, split_layers\n"
        "bind_layers(UDP, tools.Probe, dport=4999)\n"
        "DATA = bytes(UDP(sport=4000, dport=4999, chksum=0) / tools.Probe(hops=3))\n"
        "def answer(): return UDP(DATA).hops",
        {"tools.py": layers},
    )
    try:
        assert answer_of(mine) == 3
    finally:
        mine.split_layers(mine.UDP, mine.tools.Probe, dport=4999)


def test_a_computation_with_a_callback_is_not_repeated(load, tmp_path):
    path = tmp_path / "calls.txt"
    mine = load(
        "import numpy as np\ndef note(row):\n"
        f"    with open({str(path)!r}, 'a') as file: return file.write('x')\n"
        "np.apply_along_axis(note, 1, [[0]])\ndef answer(): return int(np.sum([1]))"
    )

    assert (answer_of(mine), path.read_text()) == (1, "x")


def test_imports_work_when_the_working_directory_is_gone(load, tmp_path, monkeypatch):
    monkeypatch.syspath_prepend("")
    (tmp_path / "gone").mkdir()
    monkeypatch.chdir(tmp_path / "gone")
    if sys.platform != "win32":  # which cannot remove it
        (tmp_path / "gone").rmdir()

    mine = load("import tools.inner", {"tools/inner.py": "SIZE = 3"})

    assert mine.tools.inner.SIZE == 3


def test_a_call_of_a_copied_object_is_not_repeated(load):
    mine = load(
        "import queue\nKINDS = queue.Queue()\nKINDS.put(Hello)\n"
        "def answer(): return KINDS.qsize()"
    )

    assert answer_of(mine) == 1


HEADER = """
import ctypes

class Header(ctypes.BigEndianStructure):
    _fields_ = [("kind", ctypes.c_uint16), ("tag", ctypes.c_uint8 * 2)]
    VERSION = 1

    def text(self):
        return bytes(self).hex()

Pair = ctypes.c_uint8 * 2

def answer(header):
    return header.text(), Header.VERSION, bytes(Pair(3, 4)), Header(header.kind + 1)
"""


def test_a_ctypes_class_has_its_loaded_fields_and_present_attributes(load):
    mine = load(HEADER)
    mine.Header.VERSION = 2
    mine.Header.text = lambda self: f"0x{bytes(self).hex()}"
    edit(mine, "c_uint16", "c_uint32")

    *values, header = answer_of(mine, mine.Header(1))

    assert values == ["0x00010000", 2, b"\3\4"]
    assert (type(header), header.kind) == (mine.Header, 2)


DECODER = """
import json
DECODER = json.JSONDecoder()
BY_NAME = {"json": DECODER}
def answer(): return DECODER.decode("1.5"), BY_NAME["json"] is DECODER
"""


def test_objects_that_are_made_again_stay_shared(load):
    assert answer_of(load(DECODER)) == (1.5, True)


@pytest.mark.parametrize(
    "change",
    [
        lambda mine: setattr(mine, "DECODER", json.JSONDecoder(parse_float=str)),
        lambda mine: setattr(mine.DECODER, "strict", False),
    ],
    ids=["replaced", "reconfigured"],
)
def test_a_changed_object_of_a_library_is_refused(load, change):
    mine = load(DECODER + "def answer(): return DECODER.decode('1.5')")
    change(mine)

    with pytest.raises(ClusterError, match=r"mine\.DECODER .* reload the module"):
        answer_of(mine)


def test_a_changed_ring_of_objects_is_refused(load):
    mine = load(
        "class Seat: pass\nRING = [Seat() for _ in range(20_000)]\n"
        "for seat, after in zip(RING, RING[1:] + RING[:1]): seat.next = after\n"
        "def answer(): return RING.index(RING[5].next)"
    )
    assert answer_of(mine) == 6
    mine.RING[5].next = mine.RING[9]

    with pytest.raises(ClusterError, match=r"mine\.RING .* reload the module"):
        answer_of(mine)


def test_a_replaced_archive_of_arrays_is_refused(load, tmp_path):
    import numpy as np

    path = tmp_path / "delays.npz"
    np.savez(path, ms=[1, 2])
    mine = load(
        f"import numpy as np\nDELAYS = np.load({str(path)!r})\n"
        "def answer(): return int(DELAYS['ms'][1])"
    )
    with mine.DELAYS:
        assert mine.answer() == answer_of(mine) == 2
        np.savez(tmp_path / "other.npz", ms=[1, 3])
        mine.DELAYS = np.load(tmp_path / "other.npz")
        with mine.DELAYS, pytest.raises(ClusterError, match=r"mine\.DELAYS"):
            answer_of(mine)


def test_a_class_attribute_that_cannot_be_copied_is_made_again(load):
    mine = load(
        "import json\nclass Peer(Base):\n    decoder = json.JSONDecoder()\n"
        "    ttl = 1\n    def answer(self): return self.decoder.decode('7'), self.ttl"
    )
    mine.Peer.ttl = 4

    assert answer_of(mine) == (7, 4)


@pytest.mark.parametrize(
    "value",
    [
        "hashlib.md5(b'salt')",
        "zlib.compressobj(9)",
        "AESGCM(os.urandom(32))",
        "(n for n in [1])",
    ],
)
def test_an_object_with_hidden_state_is_refused_with_a_remedy_that_works(load, value):
    imports = (
        "import hashlib, os, zlib\n"
        "from cryptography.hazmat.primitives.ciphers.aead import AESGCM\n"
    )
    mine = load(f"{imports}STATE = {value}\ndef answer(): return bool(STATE)")
    with pytest.raises(ClusterError, match=r"'STATE' .* in the function that uses it"):
        answer_of(mine)

    edit(mine, "bool(STATE)", f"bool({value})")

    assert answer_of(importlib.reload(mine)) is True


def test_a_statement_that_writes_a_file_does_not_run_again(load, tmp_path):
    path = tmp_path / "results.txt"
    mine = load(
        f"import json\nwith open({str(path)!r}, 'w'):\n"
        "    DECODER = json.JSONDecoder()\ndef answer(): return DECODER.decode('1')"
    )
    path.write_text("a result")

    with pytest.raises(ClusterError, match="DECODER"):
        answer_of(mine)
    assert path.read_text() == "a result"


GENERATED = """
import types
DESCRIPTOR = types.SimpleNamespace(serialized_pb=b"message Vote { int32 term = 1; }")
"""


def test_an_edited_protobuf_module_is_refused(load):
    source = "import mine_pb2\ndef answer(): return mine_pb2.DESCRIPTOR.serialized_pb"
    mine = load(source, {"mine_pb2.py": GENERATED})
    assert answer_of(mine) == mine.answer()
    edit(mine.mine_pb2, "term = 1", "term = 2")

    with pytest.raises(ClusterError, match=r"mine_pb2 has changed.*Restart"):
        answer_of(mine)


DRAWS = """
import random, numpy

class Schedule:
    def __init__(self, *seed):
        self.rng = {nested}

RNG = random.Random({seed})
SCHEDULE = Schedule(5)
NUMPY = numpy.random.default_rng({seed})
FIXED = random.Random(int("3"))

def answer():
    return RNG.random(), NUMPY.random(), SCHEDULE.rng.random(), FIXED.random()
"""


@pytest.mark.parametrize(
    ("seed", "nested", "distinct"),
    [
        ("", "random.Random()", [3, 3, 3, 1]),
        ("", "random.Random(seed[0])", [3, 3, 1, 1]),
        ("1", "random.Random(seed[0])", [1] * 4),
    ],
    ids=["unseeded", "mixed", "seeded"],
)
def test_only_a_seed_makes_hosts_draw_the_same_numbers(load, seed, nested, distinct):
    mine = load(DRAWS.format(seed=seed, nested=nested))

    with Cluster(mine.Peer, 2, processes=2) as cluster:
        drawn = [node.answer() for node in cluster]
        cluster.kill(0)
        cluster.restart(0)
        drawn.append(cluster[0].answer())

    assert [len(set(column)) for column in zip(*drawn, strict=True)] == distinct
    assert drawn[0][3] == random.Random(3).random()


@pytest.mark.parametrize(("seed", "distinct"), [("", 2), ("1", 1)])
def test_only_a_seed_makes_clusters_draw_the_same_numbers(load, seed, distinct):
    mine = load(DRAWS.format(seed=seed, nested="random.Random(seed[0])"))
    drawn = []
    for _ in range(2):
        with Cluster(mine.Peer, 1, processes=1, seed=1) as cluster:
            drawn.append(cluster[0].answer())

    counts = [len(set(column)) for column in zip(*drawn, strict=True)]
    assert counts == [distinct, distinct, 1, 1]


SEEDED_LATER = """
import random
from p2pkit.core import Message, MsgpackCodec, Protocol

late = random.Random()
late.seed(3)
nested = [random.Random(3)]

def noise():
    return random.Random().random()

class Ping(Message, frozen=True):
    pass

class Peer(Protocol):
    codec = MsgpackCodec(Ping)

    def answer(self):
        return [late.random(), nested[0].random()]

    def receive(self, sender, message):
        pass
"""


def test_a_cluster_leaves_the_callers_seeded_generators_alone(load):
    mine = load(SEEDED_LATER)
    expected = [random.Random(3).random()] * 2
    with Cluster(mine.Peer, 1, processes=1) as cluster:
        assert cluster[0].answer() == expected

    assert [mine.late.random(), mine.nested[0].random()] == expected


LAYERS = """
from scapy.fields import ByteField
from scapy.layers.inet import UDP
from scapy.packet import Packet, bind_layers, split_layers

class Head(Packet):
    fields_desc = [ByteField("kind", 0)]

class Ping(Packet):
    fields_desc = [ByteField("ttl", 5)]

class Pong(Ping):
    pass

kind = 1
bind_layers(Head, Ping, kind=kind)
kind += 1
bind_layers(Head, Pong, kind=kind)
del kind
FIRST = 4998
for port in (FIRST, FIRST + 1):
    bind_layers(UDP, Head, dport=port)

def answer():
    sent = [bytes(Head() / Ping()), bytes(Head() / Pong())]
    ports = [bytes(UDP(sport=9, dport=x, chksum=0) / sent[0]) for x in (4998, 4999, 1)]
    return sent, [Head in UDP(data) for data in ports]
"""


def test_bindings_have_the_values_that_they_ran_with_and_later_changes(load):
    mine = load(LAYERS)
    mine.FIRST = 1
    mine.bind_layers(mine.Head, mine.Pong, kind=9)
    try:
        assert answer_of(mine) == ([b"\1\5", b"\x09\5"], [True, True, False])
    finally:
        for port in 4998, 4999:
            mine.split_layers(mine.UDP, mine.Head, dport=port)


def test_a_registration_of_other_code_refuses_nothing(load):
    report = (
        "import yaml\nROWS = (n for n in [1])\nclass Loader(yaml.SafeLoader): pass\n"
        "def rows(loader, node): return list(ROWS)\n"
        "yaml.add_constructor('!rows', rows, Loader)"
    )
    source = "import tools, yaml\ndef answer(): return yaml.safe_load('1')"

    assert answer_of(load(source, {"tools.py": report})) == 1


def test_a_mapped_array_keeps_its_data_when_its_file_is_replaced(load, tmp_path):
    import numpy as np

    path = tmp_path / "delays.npy"
    np.save(path, [1, 2])
    mine = load(
        f"import numpy as np\nDELAYS = np.load({str(path)!r}, mmap_mode='r')\n"
        "def answer(): return int(DELAYS[1]), DELAYS.filename is not None"
    )
    assert answer_of(mine) == (2, True)
    if sys.platform != "win32":  # which cannot replace a mapped file
        path.unlink()
        np.save(path, [1, 3])
        assert answer_of(mine) == (2, False)


def test_a_value_whose_pickle_does_not_load_is_named(load):
    mine = load(
        "import jinja2\nPAGE = jinja2.Environment().from_string('{{ n }}')\n"
        "def answer(seed=0): return len(PAGE.render(n=1))"
    )

    with pytest.raises(ClusterError, match=r"'PAGE' .* in the function that uses it"):
        answer_of(mine)
    with pytest.raises(ClusterError, match=r"'PAGE' .* in the function that uses it"):
        sweep(mine.answer, {}, 1)


def test_hosts_and_cached_sweeps_follow_the_precision_of_decimal(load, tmp_path):
    mine = load(
        "from decimal import Decimal\ndef answer(): return str(Decimal(1) / 3)\n"
        "def run(seed): return {'result': answer()}"
    )

    def results(digits):
        with decimal.localcontext(prec=digits):
            table = sweep(mine.run, {}, 1, cache=tmp_path / "cache")
            return answer_of(mine), table.result[0]

    assert [results(2), results(4)] == [("0.33",) * 2, ("0.3333",) * 2]


def test_members_of_an_enum_keep_their_own_bytes(load):
    mine = load(
        "import enum\nclass Tag(bytes, enum.Enum):\n"
        "    def __new__(cls, code):\n        member = bytes.__new__(cls, [code])\n"
        "        member._value_ = code\n        return member\n    PING = 3\n"
        "def answer(): return Tag.PING.hex(), Tag(3).value"
    )

    assert answer_of(mine) == ("03", 3)


def test_a_constant_is_there_when_loading_needs_it(load):
    mine = load(
        "BITS = 8\nclass RingId(int):\n"
        "    def __new__(cls, number): return super().__new__(cls, number % 2**BITS)\n"
        "ORIGIN = RingId(257)\ndef answer(): return ORIGIN + 2**BITS"
    )

    assert answer_of(mine) == 257


class Nothing(Message, frozen=True):
    pass


class Idle(Protocol):
    codec = MsgpackCodec(Nothing)

    class Config(Settings, frozen=True):
        source: object = None

    def receive(self, sender, message):
        pass


def test_a_refusal_names_a_setting():
    with pytest.raises(ClusterError, match=r"Config\.source, a generator"):
        Cluster(Idle, 1, source=(n for n in [1])).start()


def test_a_refusal_names_a_default_argument():
    numbers = (n for n in [1])

    class Counting(Idle):
        def answer(self, source=numbers):
            return next(source)

    with pytest.raises(ClusterError, match=r"answer has a default for 'source'"):
        Cluster(Counting, 1).start()


def test_a_local_ctypes_class_is_sent_to_a_module():
    import ctypes

    class Header(ctypes.Structure):
        _fields_ = (("kind", ctypes.c_uint8),)

    class Framing(Idle):
        def answer(self):
            return bytes(Header(1))

    with pytest.raises(ClusterError, match=r"Define Header at the top level of a \.py"):
        Cluster(Framing, 1).start()
