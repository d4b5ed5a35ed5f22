"""Settings and downloads for the first lab of a `Term`."""

import json
from datetime import datetime
from pathlib import Path

from tests.classroom.grading.terms import LABS, Term, notebook

SLUG, NEXT = LABS[:2]
ROSTER = 'roster = "r.csv"\n'
PENALTY = f"late.percent_per_day = 10\nlabs.{SLUG}.due = 2026-11-05\n"
DUE = f'timezone = "UTC"\n{PENALTY}'
HANDOUTS = Path(__file__).parents[3] / "labs"
ID_COLUMNS = {"moodle": "ID number", "canvas": "SIS Login ID", "blackboard": "Username"}


def upload(term: Term, name: str, points: int, at: datetime | None = None) -> str:
    files = {f"{name}{SLUG}.ipynb": notebook(points)}
    return term.download(f"{points}.zip", files, uploaded=at)


def blackboard(title: str = "Lab 1", day: int = 5) -> str:
    return f"{title}_ada_attempt_2026-11-{day:02}-10-22-33_"


def export(term: Term, day: int, *works: tuple[int, str, str]) -> str:
    """Write Gradescope's export; a submission's number is also its points."""
    files, text = {}, ""
    for number, members, when in works:
        files[f"submission_{number}/{SLUG}.ipynb"] = notebook(number)
        people = "".join(f"  - :sid: {one}\n" for one in members.split())
        text += f"submission_{number}:\n  :submitters:\n{people}"
        text += f"  :created_at: 2026-11-{when} Z\n"
    name = f"{len([*term.folder.glob('*.zip')])}.zip"
    return term.download(name, files | {"submission_metadata.yml": text}, day)


def handout(*added: str) -> str:
    """Return the released lab with more cells; the fake grader gives it 0 points."""
    released = json.loads((HANDOUTS / f"{SLUG}.ipynb").read_text("utf-8"))
    released["metadata"]["points"] = 0
    cell = {"cell_type": "code", "metadata": {}, "outputs": [], "execution_count": 1}
    released["cells"] += [cell | {"source": source} for source in added]
    return json.dumps(released)


def decisions(term):
    report = term.read("report.txt").partition("For information:")[0]
    return report.strip().splitlines()[1:]


def imported(term, slug, platform):
    """Return the numbers in an import file, by student."""
    rows = term.rows(f"import/{slug}.csv")
    column = next(name for name in rows[0] if name.startswith(("Grade", "Lab ")))
    key = ID_COLUMNS[platform]
    return {row[key]: float(row[column]) for row in rows if row[key]}
