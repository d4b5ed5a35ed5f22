"""The key equals what follows from a sheet, and sheets are equally hard but differ."""

from itertools import pairwise

import pytest

from p2pkit.classroom.paper.sheets import key_html, make_sheet, sheets_html
from p2pkit.classroom.paper.topics import TOPICS, make_problem
from tests.classroom.paper import by_hand

STEPS = [2, 4, 3, 5, (11, 5), 6]
"""What the key states for each topic: sizes, requests, fingers, calls, senders."""


@pytest.mark.parametrize(
    "size",
    [3, pytest.param(200, marks=[pytest.mark.thorough, pytest.mark.timeout(600)])],
)
def test_each_key_equals_an_independent_computation(size):
    sheets = [make_sheet("quiz", f"s{n}", "", TOPICS, "words") for n in range(size)]
    asked = by_hand.sections_by_student(sheets_html("quiz", sheets))
    answered = by_hand.sections_by_student(key_html("quiz", sheets, TOPICS))

    assert len(asked) == len(answered) == size
    keys = []
    for student, sections in asked.items():
        answers, steps = zip(*map(by_hand.solve, sections), strict=True)
        keys.append([by_hand.printed_answers(one) for one in answered[student]])
        assert keys[-1] == list(answers), student
        assert list(steps) == STEPS, student
    # Copying a neighbor's answers to a problem pays less than once in fifty times.
    copied = [x == y for a, b in pairwise(keys) for x, y in zip(a, b, strict=True)]
    assert sum(copied) < len(copied) / 50


def result_is_asked_last(problem):
    asked, result = (part.answer for part in problem.parts)
    return set(result) == set(asked[-2:])


def ends_with_the_nodes_before_the_key(problem):
    *ring, _, key = by_hand.numbers(problem.situation)
    clockwise = sorted(ring, key=lambda node: (node - key) % 64)
    return problem.parts[0].answer[-2:] == clockwise[-2:]


def gives_the_requests_ip_length(problem):
    return "request, whose IPv4" in problem.situation


@pytest.mark.parametrize(
    ("topic", "pattern"),
    [
        ("kademlia", result_is_asked_last),
        ("chord", ends_with_the_nodes_before_the_key),
        ("packet", gives_the_requests_ip_length),
    ],
)
def test_no_pattern_replaces_the_work(topic, pattern):
    problems = [make_problem(topic, str(seed)) for seed in range(16)]

    # About half are expected; without the variation, at least 15 have the pattern.
    assert 3 <= sum(map(pattern, problems)) <= 13


@pytest.mark.parametrize("seed", "abcdefgh")
def test_subtracting_in_place_of_xor_gets_both_parts_wrong(seed):
    problem = make_problem("kademlia", seed)

    (route, result), _ = by_hand.kademlia(
        problem.situation, problem.table[1:], lambda node, key: (abs(node - key), node)
    )

    assert route != problem.parts[0].answer
    assert result != set(problem.parts[1].answer)


@pytest.mark.parametrize("seed", "abcdefgh")
def test_neither_the_asker_nor_the_nearest_node_owns_the_key(seed):
    problem = make_problem("chord", seed)
    *ring, asker, key = by_hand.numbers(problem.situation)
    nearest = min(ring, key=lambda node: abs((node - key + 32) % 64 - 32))

    assert int(problem.parts[1].answer[0]) not in (asker, nearest)


def test_only_the_key_has_the_model_answers():
    sheet = make_sheet("quiz", "ada", "", TOPICS, "words")
    asked = by_hand.plain(sheets_html("quiz", [sheet]))
    key = by_hand.plain(key_html("quiz", [sheet], TOPICS))

    for problem in sheet.problems:
        assert f"{problem.open_question.question} [2 points]" in asked
        for statement in problem.open_question.model_answer:
            assert f"1 point: {statement}" in key
            assert statement not in asked


@pytest.mark.slow
def test_a_sheet_shows_no_answer_or_reason():
    sheet = make_sheet("quiz", "ada", "", TOPICS, "words")
    text = by_hand.plain(sheets_html("quiz", [sheet]))

    for problem in sheet.problems:
        assert [one for one in problem.reasoning if one in text] == []
    assert "any order" not in text


def test_a_problem_depends_on_secret_test_and_student_but_not_on_other_topics():
    def flood(test="quiz", student="ada", secret="words", topics=("flooding",)):
        return make_sheet(test, student, "", topics, secret).problems[-1]

    assert flood() == flood(topics=["packet", "flooding"]) == flood(student="ADA")
    assert flood() != flood(test="exam")
    assert flood() != flood(student="ben")
    assert flood() != flood(secret="other words")


@pytest.mark.browser
def test_any_two_problems_fit_on_a_page(visitor):
    sheet = make_sheet("quiz", "ada", "Ada Lovelace", TOPICS, "words")
    tab = visitor.tab
    tab.emulate_media(media="print")
    tab.set_content(sheets_html("quiz", [sheet]))

    heights = [one.bounding_box()["height"] for one in tab.locator("section").all()]

    # Letter is the shorter paper. Its margins, the header and the gaps take 43 mm.
    assert sum(sorted(heights)[-2:]) / 96 * 25.4 < 279 - 43
    page = tab.locator("body").bounding_box()
    for table in (one.bounding_box() for one in tab.locator("table").all()):
        assert table["x"] + table["width"] <= page["x"] + page["width"]
