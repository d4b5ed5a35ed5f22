"""What a node changes in its settings, no other node sees."""

import threading
from typing import Any

import numpy as np
import pytest

from p2pkit import Cluster
from p2pkit.core import Settings
from p2pkit.core._own_settings import own_settings
from p2pkit.harness import Register, Trial, linearizable
from tests.harness.registers import Local


class Config(Settings, frozen=True):
    initial: dict[str, list[int]] = {}  # noqa: RUF012  # msgspec copies it
    extra: Any = None


class Store(Local):
    Config = Config

    def write(self, value):
        self.config.initial["x"][0] = value

    def read(self):
        return self.config.initial["x"][0]


class Box:
    def __init__(self, *items):
        self.items = list(items)


@pytest.mark.parametrize("carrier", ["virtual", "real"])
def test_a_node_changes_only_its_own_settings(carrier):
    with Cluster(Store, 2, 1, carrier=carrier, initial={"x": [0]}) as cluster:
        cluster[0].write(1)

        assert [node.read() for node in cluster] == [1, 0]
        assert cluster.config.initial == {"x": [0]}


def test_a_register_in_a_setting_fails_a_trial_and_a_search():
    calls = {"write": lambda rng: rng.randrange(1, 9), "read": None}
    trial = Trial(Store, calls, [linearizable(Register(0))], initial={"x": [0]})

    assert trial.play(0).outcome == "fails"
    assert trial.explore().outcome == "violated"


@pytest.mark.parametrize("extra", [1, ((1, "a"),), frozenset("a"), print, object()])
def test_immutable_settings_are_not_copied(extra):
    class Plain(Settings, frozen=True):
        extra: Any

    config = Plain(extra)

    assert own_settings(config) is config


def test_a_copy_keeps_callbacks_locks_and_sentinels():
    kept = Box().__init__, threading.Lock(), object()
    config = Config(extra=(Box(*kept),))
    [box] = own_settings(config).extra

    assert box.items is not config.extra[0].items
    assert list(map(id, box.items)) == list(map(id, kept))


def test_a_small_array_is_copied_and_a_large_one_is_read_only():
    config = Config(extra=[np.zeros(3), np.zeros(200_000)])
    small, large = own_settings(config).extra
    small[0] = 1

    assert config.extra[0][0] == 0
    assert np.shares_memory(large, config.extra[1])
    with pytest.raises(ValueError, match="read-only"):
        large[0] = 1
