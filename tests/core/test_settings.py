"""Settings: frozen, typed, and checked."""

import pytest

from p2pkit.core import LocalProtocolError, Settings


class Speed(Settings, frozen=True, kw_only=True):
    limit: int = 8
    pause_s: float = 0.5


def test_defaults_apply_without_overrides():
    assert Speed.of() == Speed(limit=8, pause_s=0.5)


def test_override_does_not_modify_the_base_settings():
    before = Speed(limit=3)

    after = Speed.of(before, pause_s=2)

    assert (before, after) == (Speed(limit=3), Speed(limit=3, pause_s=2.0))


def test_unknown_setting_error_lists_the_choices():
    with pytest.raises(LocalProtocolError, match="no setting 'speed'; it has limit"):
        Speed.of(speed=1)


def test_wrong_type_error_names_the_setting():
    with pytest.raises(
        LocalProtocolError, match=r"Speed has an invalid setting.*limit"
    ):
        Speed.of(limit="many")


def test_settings_are_immutable():
    with pytest.raises(AttributeError):
        Speed().limit = 9
