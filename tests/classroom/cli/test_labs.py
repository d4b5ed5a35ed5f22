"""`p2pkit labs` lists, releases and verifies labs, and prints one-line errors."""

import json
from pathlib import Path

import pytest
from typer.testing import CliRunner, Result

from p2pkit.cli.app import app

ROOT = Path(__file__).parents[3]
LABS = ["--course", str(ROOT / "labs")]


def labs(*arguments: str, secret: str = "") -> Result:
    environment = {"P2PKIT_COURSE_SECRET": secret}
    return CliRunner().invoke(app, ["labs", *arguments], env=environment)


def opening(path: Path) -> str:
    cells = json.loads(path.read_text("utf-8"))["cells"]
    sources = ("".join(cell["source"]) for cell in cells)
    return next(one for one in sources if "open(globals()" in one)


def test_list_names_each_lab_with_its_points() -> None:
    run = labs("list", *LABS)

    assert run.exit_code == 0
    assert "lab1_gossip               100 points" in run.stdout


@pytest.mark.parametrize("start", ["", "p2pkit-course", "p2pkit-course/labs"])
def test_list_in_a_students_folder_reads_the_notebooks_there(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, start: str
) -> None:
    folder = tmp_path / "p2pkit-course" / "labs"
    folder.mkdir(parents=True)
    text = (ROOT / "labs" / "lab1_gossip.ipynb").read_text("utf-8")
    for name in "lab1_gossip.ipynb", "lab1_gossip-Copy1.ipynb":
        (folder / name).write_text(text, "utf-8")
    monkeypatch.chdir(tmp_path / start)

    run = labs("list")

    assert run.exit_code == 0
    (line,) = run.stdout.splitlines()
    assert line.startswith("lab1_gossip               100 points")


def test_list_shows_a_student_what_it_shows_the_teacher(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    expected = labs("list", *LABS).stdout
    monkeypatch.chdir(tmp_path)
    without_notebooks = labs("list").stdout
    monkeypatch.chdir(ROOT / "labs")

    assert labs("list").stdout == without_notebooks == expected


@pytest.mark.parametrize("is_class", [False, True])
def test_refuses_to_release_a_stub_that_earns_points(
    tmp_path: Path, *, is_class: bool
) -> None:
    name, roster = "source/lab1_gossip/lab1_gossip.ipynb", tmp_path / "roster.csv"
    text = (ROOT / "labs" / name).read_text("utf-8")
    (tmp_path / name).parent.mkdir(parents=True)
    leak = "answer_4 = 0.0198"  # right for the generic fanout of 3
    (tmp_path / name).write_text(text.replace("answer_4 = None", leak), "utf-8")
    roster.write_text("student\nada\n")
    words = ["--course", str(tmp_path), "--into", str(tmp_path / "out")]

    run = labs("release", *words, *["--roster", str(roster)] * is_class, secret="words")

    assert run.exit_code != 0
    assert "cannot release lab1_gossip: check 5.4 gives 3 of 3 points" in run.output
    assert not (tmp_path / "out").exists()


def test_each_student_of_a_roster_gets_a_folder_and_a_ticket(tmp_path: Path) -> None:
    roster = tmp_path / "roster.csv"
    roster.write_text("name,id\nAda L.,ada\nGrace H.,grace\nAda L.,ada\n")

    run = labs(
        "release",
        *LABS,
        "lab1_gossip",
        "--roster",
        str(roster),
        "--into",
        str(tmp_path),
        secret="words",
    )

    opened = [opening(tmp_path / one / "lab1_gossip.ipynb") for one in ("ada", "grace")]
    assert run.exit_code == 0
    assert run.stdout == f"2 students in {tmp_path}\n"
    assert 'student="ada"' in opened[0]
    assert opened[0] != opened[1]


def test_summary_uses_the_singular_for_one_student(tmp_path: Path) -> None:
    roster = tmp_path / "roster.csv"
    roster.write_text("ada\n")
    words = ("release", *LABS, "lab0_wire", "--roster", str(roster), "--into")

    run = labs(*words, str(tmp_path), secret="words")

    assert run.stdout == f"1 student in {tmp_path}\n"


def test_secret_may_come_from_a_file(tmp_path: Path) -> None:
    secret = tmp_path / "secret.txt"
    secret.write_text("words\n")
    words = ("release", *LABS, "lab0_wire", "--student", "ada", "--into")

    by_file = labs(*words, str(tmp_path / "one"), "--secret-file", str(secret))
    by_variable = labs(*words, str(tmp_path / "other"), secret="words")

    assert (by_file.exit_code, by_variable.exit_code) == (0, 0)
    one, other = (tmp_path / name / "lab0_wire.ipynb" for name in ("one", "other"))
    assert one.read_bytes() == other.read_bytes()


@pytest.mark.parametrize(
    ("arguments", "sentence"),
    [
        (["release", *LABS, "--student", "ada"], "need the course secret"),
        (["verify", *LABS, "lab99"], "there is no lab 'lab99'"),
        (["list", "--course", "nowhere"], "nowhere has no labs: name the folder"),
        (["verify", "--course", "nowhere"], "nowhere/source is missing"),
        (["verify", "--course", "nowhere"], "pass its labs folder with --course"),
        (["release", *LABS, "--student", "ada"], "--secret-file FILE or set P2PKIT"),
        (["release", *LABS, "--roster", "nowhere.csv"], "set P2PKIT_COURSE_SECRET"),
    ],
)
def test_invalid_request_prints_a_one_line_error(
    arguments: list[str], sentence: str
) -> None:
    run = labs(*arguments)

    assert run.exit_code == 1
    assert sentence in run.stderr
    assert len(run.stderr.splitlines()) == 1


def test_rejects_a_student_id_with_path_traversal(tmp_path: Path) -> None:
    options = "--student", "../ada", "--into", str(tmp_path)

    run = labs("release", *LABS, "lab0_wire", *options, secret="words")

    assert run.exit_code == 1
    assert "is not a valid student id" in run.stderr
    assert list(tmp_path.iterdir()) == []


def test_releases_only_the_named_labs(tmp_path: Path) -> None:
    run = labs("release", *LABS, "lab0_wire", "--into", str(tmp_path))

    assert run.stdout == f"1 lab in {tmp_path}\n"
    assert [one.name for one in tmp_path.iterdir()] == ["lab0_wire.ipynb"]


@pytest.mark.parametrize(
    ("text", "sentence"),
    [
        (
            "name,mail\nanna,a@x\n",
            "has no column of ids: its first line has name, mail",
        ),
        ("\n", "lists no student"),
        ("id\n", "lists no student"),
        ("id\nj\xf6rg\n", "is not UTF-8"),
    ],
)
def test_roster_that_names_no_ids_releases_nothing(
    tmp_path: Path, text: str, sentence: str
) -> None:
    roster = tmp_path / "roster.csv"
    roster.write_bytes(text.encode("latin-1"))

    run = labs(
        "release",
        *LABS,
        "--roster",
        str(roster),
        "--into",
        str(tmp_path / "out"),
        secret="words",
    )

    assert run.exit_code == 1
    assert sentence in run.stderr
    assert not (tmp_path / "out").exists()


def test_missing_file_is_reported_without_an_errno() -> None:
    run = labs("release", *LABS, "--roster", "none.csv", secret="words")

    assert run.exit_code == 1
    assert run.stderr == "p2pkit: none.csv cannot be used: no such file or directory\n"
