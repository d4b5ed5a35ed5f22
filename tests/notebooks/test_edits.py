"""A lecture's text holds after the edits and slider moves that it prescribes."""

import linecache
import re
from contextlib import ExitStack
from functools import partial
from itertools import combinations

import pytest

import p2pkit
from tests.notebooks.lectures import ROOT, cells
from tests.notebooks.reader import cells_of_view

pytestmark = [pytest.mark.thorough, pytest.mark.timeout(300)]


class Notebook:
    """Some cells of a lecture, run in this process."""

    def __init__(self, stem, monkeypatch):
        (self.lecture,) = (ROOT / "notebooks").glob(f"{stem}_*.ipynb")
        self.names = {"__name__": "__main__"}
        self.monkeypatch = monkeypatch
        self.count = 0

    def says(self, pattern):
        """Return the match of a pattern in the prose, which must have it."""
        prose = "\n".join(cell.source for cell in cells(self.lecture, "markdown"))
        match = re.search(pattern, prose)
        assert match, f"{self.lecture.name} no longer says {pattern!r}"
        return match

    def run(self, source):
        self.count += 1
        name = f"<cell {self.count}>"
        lines = len(source), None, source.splitlines(True), name
        self.monkeypatch.setitem(linecache.cache, name, lines)
        exec(compile(source, name, "exec"), self.names)

    def run_up_to(self, text, old="", new=""):
        """Run the first cell with this text and those that it needs, after an edit."""
        sources = cells_of_view(self.lecture, text)
        assert any(old in source for source in sources)
        for source in sources:
            if old in source and (not old or "class Flooding" not in source):
                source = source.replace(old, new)
            self.run(source)

    def value(self, expression):
        self.run(f"_ = {expression}")
        return self.names["_"]


@pytest.fixture
def open_lecture(monkeypatch):
    with ExitStack() as stack:
        watch, books = p2pkit.watch, []

        def watch_still(*arguments, **options):
            view = watch(*arguments, **options, where="still", show=False)
            stack.callback(view.close)
            books[-1].view = view
            return view

        def open_book(stem):
            books.append(Notebook(stem, monkeypatch))
            return books[-1]

        monkeypatch.setattr(p2pkit, "watch", watch_still)
        yield open_book
        for book in books:
            for value in book.names.values():
                if isinstance(value, p2pkit.Cluster):
                    value.close()


@pytest.mark.sockets
def test_a_value_is_gone_when_all_of_its_holders_crash(open_lecture):
    book = open_lecture("00")
    old, new = book.says(r"change `(.*?)` to `(.*?)`, and run that cell").groups()
    book.run_up_to("after_crash =", f"network.kill({old})", f"network.kill({new})")

    assert book.names["after_crash"] is None


def test_lookups_are_inexact_without_faults_only_with_the_smallest_k(open_lecture):
    book = open_lecture("05")
    k = int(book.says(r"with k = (\d), a few lookups are inexact")[1])
    book.run_up_to("def lookups(")
    lookups = partial(book.names["lookups"], alpha=3, dead=0, loss=0)

    assert 0.7 < lookups(k=k).exact.mean() < 1
    assert lookups(k=k + 1).exact.all()


def test_a_flood_without_an_end_is_shown_as_unfinished_and_wasteful(open_lecture):
    book = open_lecture("12")
    book.says("try an edit of your own in `Edited`")
    book.run_up_to("watch(Edited", "if query.hops < query.ttl:", "if True:")

    assert "search has not returned when the run is stopped" in repr(book.view)


def test_the_call_of_the_exercise_on_probabilistic_flooding_counts(open_lecture):
    book = open_lecture("12")
    book.run_up_to("overlay = Overlay(search_experiments.network(")
    call = book.says(r"`([^`]*probability=0.5[^`]*)`")[1]

    assert book.value(call) > 500
    assert book.value(call.replace("0.5", "0.2")) < 60


def test_the_number_of_walkers_within_twice_the_cost_of_one(open_lecture):
    book = open_lecture("13")
    rare = int(book.says(r"about (\d+) walkers at \$r = 1\\%\$, but only two to f")[1])
    book.run_up_to("def team(")

    def cost(k, ratio):
        return book.names["team"](k, ratio).messages.mean()

    assert cost(rare, 0.01) < 2 / 0.01 < cost(2 * rare, 0.01)
    assert cost(4, 0.1) <= 2 / 0.1 < cost(8, 0.1)


def test_the_call_of_the_exercise_on_checking_back_has_both_columns(open_lecture):
    book = open_lecture("13")
    book.run_up_to("def searches(")
    runs = book.value(book.says(r"`([^`]*check_every[^`]*)`")[1])

    assert runs.checks.sum() > runs.messages.sum() > 0


def test_uploading_hardly_pays_without_optimistic_unchokes(open_lecture):
    book = open_lecture("15")
    book.run_up_to("by_upload =")
    assert "upload more download faster" in book.names["title"]

    option = book.says(r"Now pass `(.*?)` to `choker`")[1]
    old = "choker(uploads, SEED"
    book.run_up_to("by_upload =", old, f"{old}, {option}")

    rates = book.names["by_upload"]
    assert "does not always pay" in book.names["title"]
    assert rates[0] < 2
    assert rates[100] < 1.1 * rates[20]


def test_any_three_fragments_give_the_text_back(open_lecture, capsys):
    book = open_lecture("16")
    book.says("Change `survivors` to any other three")
    book.run_up_to("survivors =")
    cell = cells_of_view(book.lecture, "survivors =")[-1]
    capsys.readouterr()

    for survivors in combinations(range(6), 3):
        book.run(cell.replace("[1, 3, 5]", str(list(survivors))))

    assert capsys.readouterr().out.count("b'peers come and go!'") == 20


@pytest.mark.parametrize(
    ("kind", "admitted"),
    [("full-cone", 3), ("address-restricted", 2), ("port-restricted", 1)],
)
def test_a_nat_admits_the_senders_that_the_table_names(
    open_lecture, capsys, kind, admitted
):
    book = open_lecture("18")
    book.says(f"\\| {kind} \\|")
    book.run_up_to("nat = Nat(", '"address-restricted")', f'"{kind}")')

    assert capsys.readouterr().out.count("admitted") == admitted


@pytest.mark.parametrize("digits", ["4a5e1e4b", "1231006505", "2083236893"])
def test_a_changed_digit_destroys_the_proof_of_work(open_lecture, capsys, digits):
    book = open_lecture("case9")
    book.says("Change any digit")
    book.run_up_to("genesis = Header(", digits, digits[:-1] + "0")

    assert "valid: False" in capsys.readouterr().out
