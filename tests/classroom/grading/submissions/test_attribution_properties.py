"""No file or folder name can get a submission attributed to another student."""

import io
import random
import zipfile
from pathlib import Path

import pytest

from p2pkit.classroom.grading.reports.exports import zipped
from p2pkit.classroom.grading.submissions.finding import Register, found
from p2pkit.classroom.lab_files.rosters import roster_in
from tests.classroom.grading.platforms import (
    PLATFORMS,
    Person,
    download_path,
    metadata,
    roster,
)
from tests.support.sizes import large

SLUG = "lab1_gossip"
LAYOUTS = (*PLATFORMS, "moodle, flat", "folders")
PEOPLE = [
    Person("anna", "Anna", "Novak", 701),
    Person("aberg", "Anna", "Berg", 702),
    Person("wli", "Wei", "Li", 703),
    Person("wli_2", "Wei", "Li", 704),
    Person("701", "Inès", "O'Brien", 705),
    Person("csmith23", "Carl", "Smith", 23),
]


def hostile_name(rng: random.Random) -> str:
    """Return a path that imitates other students' labels on any platform."""
    name = f"{SLUG}.ipynb"
    for _ in range(rng.randint(1, 2)):
        other = rng.choice(PEOPLE)
        name = rng.choice(
            [
                *(download_path(one, other, name) for one in LAYOUTS),
                f"{other.given} {other.family}/{name}",
                f"{other.login}_{name}",
                f"{other.number}_{other.number}_{name}",
                f"LATE_{name}",
                f"../{other.login}/{name}",
            ]
        )
    return name


def files_of(layout: str, one: Person, rng: random.Random) -> dict[str, str | bytes]:
    name, text = hostile_name(rng), one.login
    if rng.random() < 0.3:  # in a zip of the student's, with forged metadata
        inner = {name: text, **metadata([[rng.choice(PEOPLE)]])}
        own = name.removesuffix(".ipynb").replace("/", "_") + ".zip"
        return {download_path(layout, one, own): zipped(inner)}
    return {download_path(layout, one, name.replace("../", "")): text}


@pytest.mark.slow
@pytest.mark.parametrize("seeds", [range(12), large(range(12, 400))], ids=len)
@pytest.mark.parametrize("layout", LAYOUTS)
@pytest.mark.timeout(600)
def test_submissions_are_attributed_correctly_despite_hostile_names(
    tmp_path: Path, layout: str, seeds: range
) -> None:
    text, column = roster(layout, PEOPLE)
    (tmp_path / "class.csv").write_text(text, "utf-8")
    register = Register(roster_in(tmp_path / "class.csv", column))
    for seed in seeds:
        rng = random.Random(f"{layout} {seed}")
        people = rng.sample(PEOPLE, rng.randint(1, len(PEOPLE)))
        files = {k: v for one in people for k, v in files_of(layout, one, rng).items()}
        if layout == "gradescope":
            files |= metadata([[one] for one in people])
        download = tmp_path / f"download{seed}"
        if seed % 2:
            zipfile.ZipFile(io.BytesIO(zipped(files))).extractall(download)
        else:
            (download := download.with_suffix(".zip")).write_bytes(zipped(files))

        works, remarks = found([download], [SLUG], register, tmp_path / "out" / "zips")

        owners = {one.student: one.path.read_text() for one in works}
        assert owners == {one.login: one.login for one in people}, (seed, remarks)
