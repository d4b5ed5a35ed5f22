"""A ``*probability`` setting is the same setting under its alias ``*odds``."""

import pytest
from p2pkit.protocols.boinc import BoincConfig

from p2pkit import Cluster
from p2pkit.core import LocalProtocolError
from p2pkit.protocols import NaiveGossip
from p2pkit.protocols.gnutella import Flood

ALIASES = [
    (NaiveGossip.Config, "odds", "probability"),
    (Flood, "odds", "probability"),
    (BoincConfig, "lie_odds", "lie_probability"),
    (BoincConfig, "spot_odds", "spot_probability"),
    (BoincConfig, "audit_odds", "audit_probability"),
]


@pytest.mark.parametrize(("kind", "alias", "name"), ALIASES)
def test_alias_sets_and_reads_the_setting(kind, alias, name):
    expected = kind(**{name: 0.25})

    assert kind(**{alias: 0.25}) == kind.of(**{alias: 0.25}) == expected != kind()
    assert getattr(expected, alias) == 0.25
    assert not hasattr(expected, f"no_{alias}")


@pytest.mark.parametrize(("kind", "alias", "name"), ALIASES)
def test_giving_both_names_is_refused(kind, alias, name):
    for make in (kind, kind.of):
        with pytest.raises(LocalProtocolError, match=f"both were given: keep {name}"):
            make(**{alias: 0.25, name: 0.5})


def test_local_subclass_with_aliases_reaches_a_host_process():
    class Local(NaiveGossip):
        class Config(NaiveGossip.Config, frozen=True, kw_only=True):
            extra: int = 1

        def settings(self):
            return [self.config.odds, self.config.extra]

    with Cluster(Local, 1, odds=0.25, extra=2, progress="none") as cluster:
        assert list(cluster[0].settings()) == [0.25, 2]
