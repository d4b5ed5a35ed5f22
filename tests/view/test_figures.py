import pytest

from p2pkit.view import figures

matplotlib = pytest.importorskip("matplotlib")
matplotlib.use("Agg")


@pytest.fixture(autouse=True)
def close_figures():
    yield
    matplotlib.pyplot.close("all")


def texts(ax):
    return [one.get_text().strip() for one in ax.texts]


def test_plot_labeling_helper_sets_title_axis_labels_and_footnote():
    ax = figures.say(figures.axes(), "More is slower", "nodes", "ms", "n = 9, seed 7")

    assert ax.get_title(loc="left") == "More is slower"
    assert (ax.get_xlabel(), ax.get_ylabel()) == ("nodes", "ms")
    assert texts(ax) == ["n = 9, seed 7"]
