"""Name the students who have left or joined a team since its work was graded."""

from collections.abc import Collection, Iterator

from p2pkit.classroom.grading.folder import GradesFolder
from p2pkit.classroom.grading.submissions.attempts import Attempt


def regroupings(folder: GradesFolder) -> list[str]:
    """Return a line for each group, and each lab's pairs, with other members today."""
    chooser = folder.chooser
    lines = [_on_group(uploads, folder) for uploads in chooser.group_uploads.values()]
    lines += [
        _on_other_team(upload, "you have confirmed the former")
        for upload in chooser.paired
        if upload.other_team and upload not in chooser.in_question
    ]
    return sorted([*filter(None, lines), *_on_pairs(folder)])


def team_questions(folder: GradesFolder) -> list[str]:
    """Return a question on each upload that may be either of two teams'."""
    return sorted(
        _on_other_team(upload, f"if it is the former's, add to --names: {_row(upload)}")
        for upload in folder.chooser.in_question
    )


def _on_other_team(upload: Attempt, former: str) -> str:
    teams = (" and ".join(team) for team in (upload.students, upload.other_team))
    return (
        f"{upload.lab}: the worksheets give an upload of {upload.label.text} to "
        f"{', or to '.join(teams)}; {former}; if it is the latter's, add to --names: "
        f"{_row(upload, upload.other_team)}"
    )


def _row(upload: Attempt, team: Collection[str] = ()) -> str:
    return ",".join([upload.own_key, *sorted(team or upload.students)])


def _on_group(uploads: list[Attempt], folder: GradesFolder) -> str:
    if any(upload in folder.chooser.in_question for upload in uploads):
        return ""  # it has a question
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
        wrong = (upload for upload in uploads if {*upload.students} != members)
        rows = {upload.file: _row(upload, members) for upload in wrong}
        line += ". If the group was wrong at first, add to --names: "
        line += " and, as another row, ".join(rows.values())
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
