"""The bounded cache of recently seen keys."""

from p2pkit.core import Recent


def test_recent_keys_cache_evicts_the_oldest_key_only_for_a_new_one():
    recent = Recent(2)
    for key in ("a", "b", "b", "a"):
        recent.put(key, None)
    assert list(recent) == ["a", "b"]

    recent.put("c", None)

    assert list(recent) == ["b", "c"]
