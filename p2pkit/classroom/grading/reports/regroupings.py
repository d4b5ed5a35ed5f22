"""Name the students who have left or joined a team since its work was graded."""

from collections.abc import Iterator

from p2pkit.classroom.grading.folder import GradesFolder
from p2pkit.classroom.grading.submissions.attempts import Attempt


def regroupings(folder: GradesFolder) -> list[str]:
    """Return a line for each group, and each lab's pairs, with other members today."""
    chooser = folder.chooser
    lines = [_on_group(uploads, folder) for uploads in chooser.group_uploads.values()]
    return sorted([*filter(None, lines), *_on_pairs(folder)])


def _on_group(uploads: list[Attempt], folder: GradesFolder) -> str:
    members = folder.chooser.members(uploads)
    teams = [{*upload.students} for upload in uploads]
    left = sorted(set.union(*teams) - members)
    joined = sorted(members - set.intersection(*teams))
    if not (left or joined):
        return ""
    latest = folder.chooser.latest_of(uploads)
    changes = [
        f"{', '.join(students)} {verb}"
        for students, verb in ((left, "left"), (joined, "joined"))
        if students
    ]
    line = f"{latest.lab}: in {latest.label.text}, {' and '.join(changes)}"
    line += ". Each upload keeps its team"
    if newcomers := sorted(members - {*latest.students}):
        line += (
            f", so the latest gives {', '.join(newcomers)} no points; to give some, "
            "enter them in the overrides"
        )
    if members:
        row = f"{latest.names_key},{','.join(sorted(members))}"
        line += f". If the group was wrong at first, add to --names: {row}"
    return line


def _on_pairs(folder: GradesFolder) -> Iterator[str]:
    spelled = folder.chooser.spelled
    for slug, pairs in folder.ledger.index.pairs.items():
        changed = spelled(pairs) ^ spelled(folder.settings.lab(slug).pairs or ())
        if students := sorted(set[str]().union(*changed)):
            yield (
                f"{slug}: the course's pairs have changed for {', '.join(students)}. "
                "The lab keeps those with which it was first graded; to correct them, "
                f"set pairs under [labs.{slug}]"
            )
