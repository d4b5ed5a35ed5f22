"""An archive that hides or lacks work gets a remark."""

from zipfile import ZipFile

import pytest

from p2pkit.classroom.grading.downloads import Files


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
