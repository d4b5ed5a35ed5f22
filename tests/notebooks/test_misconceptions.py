"""A numeric Predict marks as wrong the guess that its misconception leads to."""

import ast
import re

import pytest

from p2pkit.classroom import Predict
from tests.notebooks.lectures import LECTURES, cells

# For each lecture, the naive guesses at each of its numeric predictions, in order.
# Most assume that nothing changes, that a cost is linear, or that no copy is wasted.
NAIVE_GUESSES = {
    "00": [(20, 62)],
    "01": [(1000,), (10,), (50, 100)],
    "02": [(7.2, 8), (31, 64, 128), (28.8, 29), (0,)],
    "03": [(136,), (20, 94), (0, 6), (6,)],
    "04": [(15,), (5.8, 12)],
    "04b": [(0.6,), (0.6, 2, 2.6)],
    "05": [(8, 63), (14, 64)],
    "06": [(9, 10), (1, 2)],
    "07": [(31, 160), (7.2, 154), (2, 5, 7)],
    "08": [(5.8,)],
    "09": [(0, 1), (300,)],
    "10": [(40, 405), (15,), (15,)],
    "11": [(24, 40, 80), (243,)],
    "12": [(0, 25)],
    "13": [(7, 50), (5,)],
    "14": [(373,), (100,), (50,)],
    "15": [(5, 250), (50,), (50, 100), (8, 16)],
    "16": [(150,), (10, 59_000)],
    "17": [(0,)],
    "18": [(0, 1, 7), (0, 100), (11, 44, 67)],
    "19": [(0, 100), (100,), (0, 50)],
    "20": [(0,), (10,)],
    "21": [(12.5, 100), (25,)],
    "case1": [(49,), (42,)],
    "case2": [(25, 50, 100), (0,)],
    "case3": [(6, 12), (67,), (12, 24)],
    "case4": [(21,), (0,)],
    "case5": [(123,), (18_000,), (1, 15), (2000,)],
    "case6": [(0, 3.6, 18), (0.16, 20), (1,), (20,)],
    "case7": [(1, 7.9), (1, 3)],
    "case8": [(10,), (0, 31), (1, 5)],
    "case9": [(1.3,), (0.24, 30), (60,), (40,)],
    "case10": [(21,)],
}

# These tolerances are computed in their cells.
COMPUTED_TOLERANCES = {"max(25, lost_bytes / 2000)": 75}


def numeric_predictions(lecture):
    """Yield each Predict of a number, with its stored result and its tolerance."""
    for cell in cells(lecture, "code"):
        if not cell.source.startswith("# Predict"):
            continue
        call = ast.parse(cell.source).body[-1].value
        if isinstance(call.args[1], ast.Dict | ast.DictComp):
            continue
        html = cell.outputs[0].data["text/html"]
        result = float(re.search(r"Result: <b>([\d.,]+)", html)[1].replace(",", ""))
        keywords = {keyword.arg: keyword.value for keyword in call.keywords}
        written = ast.unparse(keywords["tolerance"])
        tolerance = COMPUTED_TOLERANCES.get(written) or float(written)
        question = cell.outputs[0].data["text/plain"]
        yield Predict(question, result, "", tolerance=tolerance)


def mark(prediction, guess):
    _, controls, answer = prediction.widget().children
    field, _, button = controls.children
    field.value = str(guess)
    button.click()
    return re.search(r"That is <b>(\w+)", answer.value)[1]


@pytest.mark.parametrize("lecture", LECTURES, ids=lambda lecture: lecture.stem)
def test_a_naive_guess_is_neither_right_nor_close(lecture):
    naive = NAIVE_GUESSES.get(lecture.stem.partition("_")[0], [])
    predictions = list(numeric_predictions(lecture))

    assert len(naive) == len(predictions), "list the naive guesses in NAIVE_GUESSES"
    for prediction, guesses in zip(predictions, naive, strict=True):
        assert mark(prediction, prediction.result) == "right"
        for guess in guesses:
            assert mark(prediction, guess) == "wrong", f"{guess}: {prediction.question}"
