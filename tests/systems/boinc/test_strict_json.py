"""Commands print strict JSON, which has no Infinity or NaN."""

from math import inf, nan

from p2pkit.cli.node import to_json
from p2pkit.systems.boinc.cli import _as_json
from p2pkit.systems.boinc.protocol import values


def test_numbers_that_are_not_finite_become_strings():
    given, shown = (
        [1.5, inf, {"x": -inf}, nan],
        [1.5, "Infinity", {"x": "-Infinity"}, "NaN"],
    )

    assert to_json(given) == _as_json(values.dumps(given)) == shown
