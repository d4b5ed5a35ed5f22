"""Errors in a user-written protocol say what is missing and what crashed."""

from typing import Any

import pytest

from p2pkit import Cluster
from p2pkit.core import (
    ClusterError,
    CrashWarning,
    LocalProtocolError,
    Message,
    MsgpackCodec,
    P2PError,
    Protocol,
)
from p2pkit.faults import Link
from p2pkit.protocols import Kademlia
from tests.support.sizes import slow

pytestmark = pytest.mark.sockets


class Hello(Message, frozen=True):
    text: str


class Bye(Message, frozen=True):
    pass


class Greeter(Protocol):
    codec = MsgpackCodec(Hello)

    def greet(self, text):
        for peer in self.contacts:
            self.ctx.send(peer, Hello(text))

    def leave(self):
        self.ctx.send(self.contacts[0], Bye())

    def receive(self, sender, message):
        self.heard = message.text
        print("heard", message.text)  # noqa: T201  # seen where the node was asked
        if message.text == "divide":
            1 / 0  # noqa: B018  # the author's own line


class Mute(Protocol):
    codec = MsgpackCodec(Hello)


class Wordless(Protocol):
    def receive(self, sender, message):
        pass


class Bare:
    codec = MsgpackCodec(Hello)

    def receive(self, sender, message):
        pass


class Hasty(Greeter):
    def __init__(self, ctx, config):
        self.heard = ctx


@pytest.fixture(params=["virtual", slow("real")])
def cluster(request):
    with Cluster(Greeter, 4, 2, carrier=request.param, seed=7) as cluster:
        yield cluster.wait_ready()


def test_minimal_protocol_needs_only_codec_handler_and_method(cluster, capsys):
    cluster[0].greet("hi")

    cluster.wait_until(lambda one: all(n.heard == "hi" for n in node_details(one)[1:]))
    cluster.advance(0.1)

    assert [len(node.edges) for node in cluster.snapshot().nodes] == [3] * 4
    assert capsys.readouterr().out == "heard hi\n" * 3


class node_details(list[Any]):  # lowercase because it is used like a function
    """The `inspect` details of each node, as attributes."""

    def __init__(self, cluster):
        super().__init__(
            type("Node", (), {"heard": None} | cluster.details(index))
            for index in range(len(cluster))
        )


def test_background_crash_warns_once_with_its_line(cluster):
    cluster.at(0.0, "call", 0, "greet", "divide")  # a direct call could warn too early

    line = r"in receive at line \d+ of test_own_protocol.py: 1 / 0"
    with pytest.warns(CrashWarning, match=f"and 2 more crashed: Zero.*{line}") as told:
        cluster.wait_until(lambda one: len(one.alive) == 1)

    assert len(told) == 1
    cluster.advance(0.01)


class Directory(Greeter):
    def peek(self, error):
        raise error("ann")

    async def get(self, error, after_s):
        if after_s:
            await self.sleep(after_s)
        raise error("ann")

    async def wait(self):
        self.ctx.after(0, lambda: 1 / 0)
        await self.sleep(30)


@pytest.mark.parametrize("carrier", ["virtual", slow("real")])
def test_a_crash_in_a_method_says_how_to_refuse_a_call(carrier):
    with Cluster(Directory, 4, 1, carrier=carrier) as nodes:
        calls = [("peek",), ("get", 0), ("get", 0.01)]
        for index, (verb, *args) in enumerate(calls):
            with pytest.raises(P2PError, match=r"^ann$"):
                nodes.call(index, verb, (P2PError, *args))
            with pytest.raises(ClusterError, match=f"let {verb} raise p2pkit.core.P2P"):
                nodes.call(index, verb, (KeyError, *args))
        with pytest.raises(ClusterError, match="ZeroDivisionError") as crash:
            nodes[3].wait()

        assert "refuse" not in str(crash.value)
        assert not nodes.alive


class BrokenInspect(Greeter):
    def inspect(self):
        raise ValueError("not telling")


class BadNeighbors(Greeter):
    def neighbors(self):
        return [self.ctx.me.address]


@pytest.mark.slow
@pytest.mark.parametrize("carrier", ["virtual", "real"])
@pytest.mark.parametrize(
    ("kind", "sentence"),
    [
        (
            BrokenInspect,
            r"ValueError: not telling, in inspect at line \d+ of test_own_protocol.py",
        ),
        (BadNeighbors, r"neighbors\(\) gives .* Edge\('view', contact\), not a tuple"),
    ],
)
def test_error_in_inspect_or_neighbors_crashes_the_node(kind, sentence, carrier):
    with (
        pytest.warns(CrashWarning, match=f"n00 and 1 more crashed: .*{sentence}"),
        Cluster(kind, 2, 1, carrier=carrier, seed=7) as cluster,
    ):
        states = [node.state for node in cluster.snapshot(details=True).nodes]

    assert states == ["dead"] * 2


def test_sending_an_unregistered_message_names_the_codec(cluster):
    with pytest.raises(
        LocalProtocolError, match=r"Bye is not one of.*MsgpackCodec\(Hello"
    ):
        cluster[1].leave()


@pytest.mark.parametrize(
    ("kind", "sentence"),
    [
        (Mute, r"Mute has no receive: handle .* def receive\(self, sender, message\)"),
        (Wordless, r"Wordless has no codec: .* codec = MsgpackCodec\(Hello\)"),
        (Bare, "Bare has no Config, carrier, .*: derive it from p2pkit.core.Protocol"),
        (Greeter(None), "is not a protocol: give a class"),
    ],
)
def test_error_names_what_a_protocol_class_lacks(kind, sentence):
    with pytest.raises(ClusterError, match=sentence):
        Cluster(kind, 2)


def test_missing_super_init_is_reported():
    with pytest.raises(ClusterError, match=r"no attribute 'ctx'; begin its __init__"):
        Cluster(Hasty, 2, carrier="virtual").start()


class Eager(Greeter):
    def __init__(self, ctx, config):
        super().__init__(ctx, config)
        self.prepare()


class TakesFirst(Greeter):
    def __init__(self, ctx, config):
        super().__init__(ctx, config)
        self.successor = self.contacts[0]


class DrawsOne(Eager):
    def prepare(self):
        self.successor = self.ctx.rng.choice(self.contacts)


class TakesTwo(Eager):
    def prepare(self):
        self.left, self.right = self.contacts


class HasOtherBug(Eager):
    def prepare(self):
        self.successor = self.ctx.me.address[2]


@pytest.mark.parametrize(
    ("kind", "error"),
    [(TakesFirst, "IndexError"), (DrawsOne, "IndexError"), (TakesTwo, "ValueError")],
)
def test_error_says_that_init_has_no_contacts_yet(kind, error):
    with pytest.raises(ClusterError, match=f"{error}: .* is filled in bootstrap"):
        Cluster(kind, 2, carrier="virtual").start()


def test_other_index_errors_are_not_blamed_on_init():
    class Lonely(Greeter):
        def first(self):
            return self.contacts[0]

    with pytest.raises(ClusterError, match="index out of range, in prepare"):
        Cluster(HasOtherBug, 2, carrier="virtual").start()
    with (
        Cluster(Lonely, 1, carrier="virtual") as cluster,
        pytest.raises(ClusterError, match="index out of range, in first"),
    ):
        cluster[0].first()


def test_error_says_that_a_cluster_keeps_its_class(monkeypatch):
    class Edited(Greeter):
        def who(self):
            return "me"

    with Cluster(Greeter, 2, carrier="virtual") as cluster:
        monkeypatch.setitem(globals(), "Greeter", Edited)

        for use in lambda: cluster[0].who(), lambda: cluster.begin(0, "who"):
            with pytest.raises(AttributeError, match="keeps the class with which it"):
                use()
        with pytest.raises(AttributeError, match=r"'woh'.*call its inspect\(\)$"):
            cluster[0].woh()


def test_warns_about_a_method_shadowed_by_the_node_handle():
    class Weather(Greeter):
        def state(self):
            return "sunny"

    with pytest.warns(
        UserWarning, match=r"state of Weather is hidden by cluster\[0\].state"
    ):
        Cluster(Weather, 2)


def test_unpicklable_protocol_class_is_reported():
    class Locked(Greeter):
        numbers = (number for number in [1])

    with pytest.raises(ClusterError, match=r"Locked\.numbers.* or in __init__"):
        Cluster(Locked, 2).start()


@pytest.mark.parametrize(
    ("arguments", "sentence"),
    [
        ({"link": 0.1}, r"link is a Link, such as Link\(loss=0.1\), not 0.1"),
        ({"faults": 0.1}, r"0.1 is not a fault rule: give one such as Loss\(0.1\)"),
        ({"topology": ["ab"]}, "a topology is a name, .* pairs of nodes"),
        ({"config": {"k": 3}}, "config is a Settings, not {'k': 3}"),
        ({"timeout_s": -1}, "timeout_s is a number of seconds, such as 2.5, not -1"),
        ({"timeout_s": "1 s"}, "timeout_s is a number of seconds"),
    ],
)
def test_rejects_constructor_arguments_of_the_wrong_type(arguments, sentence):
    with pytest.raises(ClusterError, match=sentence):
        Cluster(Greeter, 2, **arguments)


@pytest.mark.slow
def test_cluster_methods_validate_their_arguments(cluster):
    with pytest.raises(ClusterError, match=r"seconds is a number of seconds.*nan"):
        cluster.advance(float("nan"))
    with pytest.raises(ClusterError, match=r"a step is 1 message or more, not 0"):
        cluster.step(0)
    with pytest.raises(ClusterError, match=r"by its number or its name, not by 1\.5"):
        cluster[1.5]
    with pytest.raises(ClusterError, match=r"link is a Link, such as Link\(loss=0.1\)"):
        cluster.link(0.1)
    with pytest.raises(ClusterError, match=r"is a file or a Churn\(...\), not 3"):
        cluster.churn(3)

    assert [node.name for node in cluster[1:3]] == ["n01", "n02"]


def test_virtual_time_is_the_same_on_every_system(monkeypatch):
    def run(platform):
        monkeypatch.setattr("sys.platform", platform)
        with Cluster(Greeter, 4, carrier="virtual", seed=7, link=Link(loss=0.2)) as one:
            one[0].greet("hi")
            one.advance(1)
            return one.addresses, one.trace.digest(), one.counters

    assert run("linux") == run("darwin") == run("win32")


def test_unwritable_run_folder_does_not_mask_the_users_error(tmp_path):
    folder = tmp_path / "run"
    cluster = Cluster(Greeter, 2, carrier="virtual", run_folder=folder)
    with pytest.raises(KeyError) as caught, cluster:  # noqa: PT012
        (folder / "trace.msgpack").mkdir()
        raise KeyError("mine")

    assert any("is not from a run" in note for note in caught.value.__notes__)


def test_handles_of_one_node_are_equal():
    with (
        Cluster(Kademlia, nodes=2, carrier="virtual") as one,
        Cluster(Kademlia, nodes=2, carrier="virtual") as other,
    ):
        one.kill(1)
        assert [node in one.alive for node in one] == [True, False]
        assert len({one[0], one[0], one[-1], one[1], other[0]}) == 3
