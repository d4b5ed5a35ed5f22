"""Which files of a download are read; what is left out or missing gets a remark."""

from zipfile import ZipFile

import pytest

from p2pkit.classroom.grading.submissions.downloads import Files
from p2pkit.classroom.grading.submissions.platforms import METADATA, labels_of
from p2pkit.core import LabError
from tests.classroom.grading.terms import Term, notebook
from tests.classroom.grading.uploads import SLUG, blackboard, upload


@pytest.mark.filterwarnings("ignore:Duplicate name")
@pytest.mark.parametrize(
    ("texts", "remarks"),
    [
        ([], ["it holds no files"]),
        (["old", "new"], ["it holds a.ipynb twice; the last one is read"]),
        (["new", "new"], []),
    ],
)
def test_reports_an_empty_zip_and_a_repeated_name(tmp_path, texts, remarks):
    with ZipFile(tmp_path / "ada.zip", "w") as archive:
        for text in texts:
            archive.writestr("a.ipynb", text)
    files = Files(tmp_path / "unpacked")

    assert [it.read_text() for it in files.walk(tmp_path / "ada.zip")] == texts[-1:]
    assert [it.sentence for it in files.remarks] == remarks


@pytest.mark.parametrize(
    ("names", "remark"),
    [
        ([f".ipynb_checkpoints/{SLUG}.ipynb"], "work.zip: it holds only hidden files"),
        ([f"{SLUG}.ipynb", "solved.zip"], "solved.zip: a zip file inside"),
    ],
)
def test_reports_unread_parts_of_a_resubmission(course, names, remark) -> None:
    course.grade(upload(course, blackboard(day=3), 10))
    work = dict.fromkeys(names, notebook(10))
    course.download(f"{blackboard()}{SLUG}_work.zip", work)
    course.grade(f"{blackboard()}{SLUG}_work.zip", status=None)
    assert remark in course.read("report.txt")
    assert course.points() == {"ada": None}


@pytest.mark.parametrize("paths", [".", "labs/..", "ada grades labs old"])
def test_leaves_out_the_course_and_output_folders(course: Term, paths: str) -> None:
    course.write("course.toml", "")
    course.write(f"labs/{SLUG}.ipynb", notebook(0))
    course.write(f"ada/{SLUG}.ipynb", notebook(50))
    course.grade("ada", "--out", "old")
    for _ in range(2):
        said = course.grade(*paths.split())
        assert course.points() == {"ada": 50}
        assert said.count("left out: it holds the course or grades") == 2
        assert "ledger" not in said


def gradescope_entry(number: int) -> str:
    return (
        f"submission_{number}:\n  :submitters:\n  - :sid: '0{number}'\n"
        "  :results:\n    output: |+\n      ...\n      ---\n\n"
    )


@pytest.mark.parametrize("newline", ["\n", "\r\n", "\r"])
@pytest.mark.parametrize("start", ["", "---\n", "%YAML 1.1\n---\n"])
@pytest.mark.parametrize("marker", ["...\n", "---\n", "...\n---\n", "... # end\n"])
def test_reads_gradescope_entries_across_document_markers(
    tmp_path, marker, start, newline
):
    text = start + gradescope_entry(1) + marker + gradescope_entry(2) + marker
    (tmp_path / METADATA).write_text(text, newline=newline)

    labels = labels_of([tmp_path / "submission_1", tmp_path / "submission_2"])

    assert [label.people[0][0] for label in labels.values()] == ["01", "02"]


@pytest.mark.parametrize("text", ["", "---\n...\n", "Not found", "a: b\n---\n- c\n"])
def test_rejects_gradescope_metadata_that_lists_no_submissions(tmp_path, text):
    (tmp_path / METADATA).write_text(text)

    with pytest.raises(LabError, match="export the submissions again"):
        labels_of([tmp_path / "submission_1"])
