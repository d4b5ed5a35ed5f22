"""The node that a sentence names as the source of a result."""

from collections import Counter

import pytest

from tests.scenes.searches import AtOnce, judge
from tests.scenes.stories import final_report, watched

FORK = [(0, 1), (1, 2), (1, 3), (3, 4)]


@pytest.mark.slow
@pytest.mark.parametrize("count", [40, pytest.param(500, marks=pytest.mark.thorough)])
def test_no_source_is_wrong_and_most_searches_have_one(count):
    verdicts = Counter(map(judge, range(count)))

    assert verdicts.keys() <= {"right", "no source"}
    assert verdicts["right"] >= 0.85 * count


@pytest.mark.parametrize(
    ("holders", "route"), [(["n02"], ["n01", "n02"]), (["n02", "n04"], [])]
)
def test_a_result_is_followed_unless_a_relay_combined_several(holders, route):
    with watched(AtOnce, 5, topology=FORK) as cluster:
        for name in holders:
            cluster[name].share(name)
        cluster[0].search()
        story = final_report(cluster).story

    assert story.finders == route[-1:]
    assert [message.target for message in story.messages if message.leads] == route
