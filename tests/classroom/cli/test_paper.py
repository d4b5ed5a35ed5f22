"""`p2pkit paper` writes sheets and their key into the teacher's folder."""

from pathlib import Path

import pytest
from typer.testing import CliRunner

from p2pkit.cli.app import app
from tests.classroom.paper.by_hand import sections_by_student

ROSTER = "First name,Last name,ID number\nZoë,<b>Ng</b>,z1\nBen,Okri,b2\n"


@pytest.fixture(autouse=True)
def course(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("P2PKIT_COURSE_SECRET", raising=False)
    Path("class.csv").write_text(ROSTER, "utf-8")
    Path("secret.txt").write_text("words")
    Path("course.toml").write_text('roster = "class.csv"\nsecret_file = "secret.txt"')


def paper(*words):
    return CliRunner().invoke(app, ["paper", *words])


def written(kind):
    return Path(f"grades/paper/quiz-{kind}.html").read_text("utf-8")


def test_writes_the_chosen_topics_under_each_name_as_text():
    run = paper("quiz", "flooding", "Packet", "flooding")

    assert run.exit_code == 0, run.output
    for kind in ("sheets", "key"):
        sections = sections_by_student(written(kind))
        assert list(sections) == ["Zoë <b>Ng</b> (z1)", "Ben Okri (b2)"]
        assert "<b>Ng" not in written(kind)
        flood, packets = sections["Ben Okri (b2)"]
        assert "1. A flood" in flood
        assert "2. Packets" in packets


def test_warns_of_a_secret_that_could_be_guessed():
    Path("random.txt").write_text("3f9a1c07be5d48e2a6c1907f5b2ed834")

    assert "secret is short" in paper("quiz", "packet").output
    assert "short" not in paper("exam", "packet", "--secret-file", "random.txt").output


def test_a_new_student_changes_no_other_sheet():
    paper("quiz", "flooding")
    before = sections_by_student(written("sheets"))
    Path("class.csv").write_text(ROSTER.replace("\n", "\nAda,Byron,a0\n", 1), "utf-8")

    paper("quiz", "flooding")

    after = sections_by_student(written("sheets"))
    assert after.pop("Ada Byron (a0)")
    assert after == before


@pytest.mark.parametrize(
    "words",
    [
        ["flooding"],
        ["packet", "--roster", "x.txt"],
        ["packet", "--secret-file", "x.txt"],
    ],
)
def test_never_replaces_a_key_with_one_that_lacks_its_answers(words):
    paper("quiz", "packet")
    before = written("sheets"), written("key")
    Path("x.txt").write_text("z1")

    run = paper("quiz", *words)

    assert run.exit_code != 0
    assert "nothing was written" in run.output
    assert (written("sheets"), written("key")) == before


@pytest.mark.parametrize(
    "text", ["late\n", "id\nlate\n", "Code\nlate\n", "id,Code\n1,late"]
)
def test_another_roster_needs_the_stored_column_only_if_it_has_several(text):
    Path("course.toml").write_text('column = "Code"\nsecret_file = "secret.txt"')
    Path("late.txt").write_text(text)

    paper("quiz", "packet", "--roster", "late.txt")

    assert list(sections_by_student(written("sheets"))) == ["late"]


@pytest.mark.parametrize(
    ("words", "settings", "message"),
    [
        (["quiz"], 'roster = "class.csv"', "without the course secret"),
        (["quiz"], 'secret_file = "secret.txt"', "needs the class"),
        (["quiz", "swim"], "", "no topic 'swim'"),
        (["../quiz"], "", "cannot name a test '../quiz'"),
        (["chord", "rumor"], "", "name the test first"),
    ],
)
def test_refuses_and_writes_nothing(words, settings, message):
    Path("course.toml").write_text(settings)

    run = paper(*words)

    assert run.exit_code != 0
    assert message in run.output
    assert not Path("grades").exists()
