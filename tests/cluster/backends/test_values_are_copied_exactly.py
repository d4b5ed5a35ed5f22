"""Arguments, results and events cross a process boundary with the fields they had."""

import msgspec
import pytest

from p2pkit import Cluster
from p2pkit.core import Event, MsgpackCodec, Protocol


class Doubled(msgspec.Struct):
    amount: int

    def __post_init__(self):
        self.amount *= 2


class Stamped(Event, frozen=True):
    stamps: list[str]

    def __post_init__(self):
        self.stamps.append("seen")


class Key(msgspec.Struct, frozen=True):
    number: int


class Teller(Protocol):
    codec = MsgpackCodec(Doubled)

    def receive(self, sender, message):
        pass

    def make(self):
        self.ctx.emit(Stamped([]))
        return [Doubled(1)]

    def read(self, value):
        return value.amount


@pytest.mark.parametrize(
    "carrier", ["virtual", pytest.param("real", marks=pytest.mark.sockets)]
)
def test_post_init_is_applied_once(carrier):
    class Local(Doubled):
        pass

    with Cluster(Teller, nodes=1, carrier=carrier) as cluster:
        assert cluster[0].make()[0].amount == 2
        assert cluster[0].read(Doubled(3)) == 6
        assert cluster[0].read(Local(4)) == 8
        made, read, local = cluster.history
        assert made.result[0].amount == 2
        assert (read.args[0].amount, local.args[0].amount) == (6, 8)
        events = [one.event for one in cluster.trace if type(one.event) is Stamped]
        assert [one.stamps for one in events] == [["seen"]]


def test_default_inspect_shows_struct_keys_as_text():
    class Counting(Teller):
        def count(self):
            self.seen = {Key(2): 1.0, Key(1): 2.0, None: 3.0}

    with Cluster(Counting, nodes=1, carrier="virtual") as cluster:
        cluster[0].count()
        assert cluster[0].inspect() == {
            "seen": {"Key(number=1)": 2.0, "Key(number=2)": 1.0, None: 3.0}
        }
