"""Parse the file and folder names that learning platforms write into a download.

A download is recognized as a whole, from all entries of its top folder. Students choose
the end of these names and everything below them, so only the beginning is a `Label`.

The formats follow the source code of Moodle (``mod/assign``), Canvas
(``content_zipper.rb``, ``gradebook_importer.rb``) and ILIAS (``ilExAssignment``), the
documentation of Gradescope and Blackboard, and third-party tools.
"""

import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from datetime import datetime
from itertools import takewhile
from pathlib import Path
from typing import Any, NamedTuple

from p2pkit.classroom.grading.notebooks import Unreadable, content
from p2pkit.classroom.grading.settings import Platform
from p2pkit.classroom.lab_files.rosters import TEST_STUDENT
from p2pkit.classroom.lab_files.tables import plain_word
from p2pkit.core import LabError
from p2pkit.core.libraries import load

METADATA = "submission_metadata.yml"

_DOCUMENT_END = re.compile(rb"(?<![^\r\n])\.\.\.(?=\s|\Z)")
"""YAML's end marker. PyYAML needs ``---`` after it, which Gradescope leaves out."""

NAME_PATTERNS: Mapping[Platform, re.Pattern[str]] = {
    # "Ada Lovelace_7001_assignsubmission_file", a folder or the start of a file name.
    # Moodle replaces the underscores in names; the default group has no number.
    "moodle": re.compile(
        r"(?P<text>(?P<name>[^_]+)(_(?P<number>\d+))?)_assignsubmission_[a-z]+"
        r"(_(?P<own>.*))?", re.DOTALL,
    ),
    # "lovelaceada_LATE_98123_4567890_lab1_gossip-1.ipynb": user and attachment ids.
    "canvas": re.compile(
        r"(?P<text>(?P<name>(?!\d+_)[^_]*(_(?!\d+_|LATE_)[^_]*)*)(?P<late>_LATE)?"
        r"_(?P<number>\d+))_((?P<attempt>\d+)_(?P<own>.+)|(text|link)\.html)",
        re.DOTALL,
    ),
    # "Lab 1_ada_attempt_2026-11-05-10-22-33_lab1_gossip.ipynb", and a receipt ".txt".
    "blackboard": re.compile(
        r"(?P<text>.+?_.+?)_(attempt|[Vv]ersuch|poging|intento|tentativ[ea])"
        r"_(?P<when>\d{4}(-\d\d){5})(_(?P<own>.*)|\.txt)?", re.DOTALL,
    ),
    # "20211-5512 - Ada Lovelace - Nov 5, 2026 1022 AM", a folder or a name's start.
    "brightspace": re.compile(
        r"(?P<text>(?P<number>\d+)-\d+ ?- (?P<name>.+?))"
        r" ?- (?P<when>[^-]*\d{4}[^-]*?)( ?- (?P<own>.*))?", re.DOTALL,
    ),
    # The folder "Lovelace_Ada_alovelace_4711": last name, first name, login, user id.
    # A letter beyond Latin-1 becomes "__".
    "ilias": re.compile(r"(?P<text>(?P<name>[^_]*(_[^_]*){2,})_(?P<number>\d+))"),
}  # fmt: skip

ILIAS_UPLOAD = re.compile(
    r"(?P<late>Late Submission - |Versp(ae|ä)tete Abgabe - )?"
    r"(?P<stem>.*?)( \((?P<number>\d{1,3})\))?(?P<suffix>\.[^.]*)?",
    re.DOTALL,
)
"""A file in a student's folder; ILIAS numbers the second upload of a name."""

COLUMNS = {
    "Canvas": re.compile(r"(?P<name>.+) \(\d+\)"),
    "Blackboard": re.compile(r"(?P<name>.+?) *(\[(?P<most>[^\[]*)\])? *\|\d+"),
    "Brightspace": re.compile(r"(?P<name>.+) Points Grade( <(?P<most>.*)>)?"),
}
"""Headings of assignments: ``Lab 1 (77)``, ``Lab 1 [Total Pts: 20 Score] |1344236``
and ``Lab 1 Points Grade <Numeric MaxPoints:20>``."""

MONTHS = [
    "january januar janvier enero", "february februar fevrier febrero",
    "march marz mars marzo", "april avril abril", "may mai mayo",
    "june juni juin junio",
    "july juli juillet julio", "august aout agosto", "september septembre septiembre",
    "october oktober octobre octubre", "november novembre noviembre",
    "december dezember decembre diciembre",
]  # fmt: skip
"""Month names in English, German, French and Spanish, normalized by `plain_word`."""

LONG_DATE = re.compile(
    r"(?:(?P<day>\d\d?)\.? (?:de )?(?P<month>[^\W\d]+)\.?,? (?:de )?"
    r"|(?P<month2>[^\W\d]+)\.? (?P<day2>\d\d?), )(?P<year>\d{4}),? "
    r"(?P<hour>\d\d?):?(?P<minute>\d\d)\s?((?P<half>[AP])\.? ?M\.?)?$",
    re.IGNORECASE,
)
"""``Thursday, 5 November 2026, 10:22 AM`` or ``Nov 5, 2026 1022 a. m.``."""


class Label(NamedTuple):
    """The text with which a platform or the teacher identifies a submission."""

    platform: Platform
    text: str  # identifies the submitter; the key in a table of names
    name: str = ""  # of a person or a group
    number: str = ""  # the platform's id of the user or the submission
    logins: tuple[str, ...] = ()  # possible readings of a login, the longest first
    people: tuple[tuple[str, str], ...] = ()  # Gradescope's submitters: id and e-mail
    when: str = ""  # the time of submission, as the platform wrote it
    is_late: bool = False
    attempt: str = ""  # Canvas's attachment id, which grows with time
    entry: str = ""  # the whole name of the file or folder
    own: str = ""  # the part of that name that the student chose
    team: str = ""  # ILIAS's folder around those of a team's members

    @property
    def upload_number(self) -> int:
        """A number that grows with a submitter's uploads; 0 if there is none."""
        if self.platform == "ilias" and self.own:
            return int(_ilias_upload(self.own)["number"] or 1)
        return int(self.attempt or 0)

    @property
    def marks_late_work(self) -> bool:
        """Whether the work is punctual unless `is_late`."""
        if self.platform != "ilias":
            return self.platform == "canvas"
        # Another language's mark is not read, and release 2.3 stored no file's name.
        return bool(self.own) and " - " not in self.own

    def replaces(self, other: Label) -> bool:
        """Return whether ILIAS has numbered this as a later upload of another file."""
        if self.platform != "ilias" or self.text != other.text:
            return False
        ours, theirs = (_ilias_upload(label.own) for label in (self, other))
        is_same_name = ours.group("stem", "suffix") == theirs.group("stem", "suffix")
        return is_same_name and self.upload_number > other.upload_number

    @property
    def is_test_student(self) -> bool:
        return self.platform == "canvas" and self.name in TEST_STUDENT


def labels_of(
    entries: Sequence[Path], only: Platform = "", *, ilias: bool = False
) -> dict[Path, Label]:
    """Return the labels of those entries of one folder that a platform has named.

    The platform that explains the most entries wins. A student's file name can imitate
    another platform's form, but only after the real label: so on a tie the label that
    ends first wins. ILIAS's form is too common to count unless `ilias` allows it.
    """
    metadata = entries[0].parent / METADATA if entries else None
    if metadata and only in ("", "gradescope") and metadata.is_file():
        return _gradescope(metadata, entries)
    labels: dict[Path, Label] = {}
    forms = {
        platform: form
        for platform, form in NAME_PATTERNS.items()
        if platform == only or (not only and (platform != "ilias" or ilias))
    }
    while forms:
        readings = {
            platform: {
                path: match
                for path in entries
                if path not in labels
                and _fits_platform(platform, path)
                and (match := form.fullmatch(path.name))
            }
            for platform, form in forms.items()
        }
        best = max(readings, key=lambda platform: _fit(readings[platform]))
        labels |= _labeled(best, readings[best])
        del forms[best]
    return labels


def ilias_label(label: Label, name: str) -> Label:
    """Return the label of one upload in a student's folder."""
    return label._replace(own=name, is_late=bool(_ilias_upload(name)["late"]))


def _ilias_upload(name: str) -> re.Match[str]:
    match = ILIAS_UPLOAD.fullmatch(name)
    assert match, "every part is optional"
    return match


def parse_time(text: str) -> datetime | None:
    """Parse a platform's timestamp; None if its format is unknown or ambiguous.

    Examples
    --------
    >>> for text in ("Dienstag, 2. Mai 2023, 14:03", "Nov 5, 2026 120 AM", "1/2/26"):
    ...     print(parse_time(text))
    2023-05-02 14:03:00
    2026-11-05 01:20:00
    None
    """
    with suppress(ValueError):
        if re.fullmatch(r"\d{4}(-\d\d){5}", text):
            return datetime.strptime(text, "%Y-%m-%d-%H-%M-%S")
        if re.match(r"\d{4}-\d\d-\d\d[ T]\d", text):
            return datetime.fromisoformat(re.sub(r" (?=[Z+-])", "", text))
        if match := LONG_DATE.search(" ".join(text.split())):
            word = plain_word(match["month"] or match["month2"])
            (month,) = [
                number
                for number, names in enumerate(MONTHS, start=1)
                if any(name.startswith(word) for name in names.split())
            ]
            hour = int(match["hour"])
            if match["half"]:
                hour = hour % 12 + 12 * (match["half"].upper() == "P")
            day = int(match["day"] or match["day2"])
            return datetime(int(match["year"]), month, day, hour, int(match["minute"]))
    return None


def _fits_platform(platform: Platform, path: Path) -> bool:
    if platform == "ilias":
        return path.is_dir()
    # A teacher may have unpacked a student's zip into a folder of the same name.
    return platform != "canvas" or not path.is_dir() or not path.name[-1:].isdigit()


def _fit(matches: Mapping[Path, re.Match[str]]) -> tuple[int, int]:
    return len(matches), -sum(match.end("text") for match in matches.values())


def _labeled(
    platform: Platform, matches: Mapping[Path, re.Match[str]]
) -> dict[Path, Label]:
    labels = {}
    # In Blackboard, the common prefix of all names is the assignment's title.
    texts = [match["text"] for match in matches.values()]
    columns = zip(*texts, strict=False)
    shared = len([*takewhile(lambda letters: len({*letters}) == 1, columns)])
    for path, match in matches.items():
        part = match.groupdict("")
        text = part["text"]
        name = part.get("name", "")
        logins: list[str] = []
        if platform == "blackboard":
            cuts = [index + 1 for index, sign in enumerate(text) if sign == "_"]
            logins = [text[cut:] for cut in cuts if cut <= max(shared, cuts[0])]
        elif platform == "canvas":
            text = f"{name}_{part['number']}"
        labels[path] = Label(
            platform,
            text,
            name,
            part.get("number", ""),
            tuple(logins),
            when=part.get("when", ""),
            is_late=bool(part.get("late")),
            attempt=part.get("attempt", ""),
            entry=path.name,
            own=part.get("own", ""),
        )
    return labels


def _gradescope_submissions(path: Path) -> dict[str, Any]:
    """Return the entries of all YAML documents in the metadata, by folder name."""
    yaml = load("yaml", "notebook")
    # Every value stays a string, so an id keeps its leading zeros.
    loader = getattr(yaml, "CBaseLoader", yaml.BaseLoader)
    text = _DOCUMENT_END.sub(b"", content(path))
    documents = [document for document in yaml.load_all(text, loader) if document]
    if not documents or not all(isinstance(part, dict) for part in documents):
        reason = "it is not a list of submissions"
        raise Unreadable(reason)
    return {name: entry for part in documents for name, entry in part.items()}


def _gradescope(path: Path, entries: Sequence[Path]) -> dict[Path, Label]:
    yaml = load("yaml", "notebook")
    try:
        data = _gradescope_submissions(path)
        listed = (entry for entry in entries if entry.name in data)
        return {entry: _gradescope_label(entry.name, data) for entry in listed}
    except (yaml.YAMLError, Unreadable, KeyError, TypeError, AttributeError) as error:
        reason = (
            f"cannot read Gradescope's {path} ({type(error).__name__}: {error}): "
            "export the submissions again"
        )
        raise LabError(reason) from error


def _gradescope_label(folder: str, data: Mapping[str, Any]) -> Label:
    people = data[folder][":submitters"]
    return Label(
        "gradescope",
        folder,
        name=" and ".join(person.get(":name", "") for person in people),
        number=folder.removeprefix("submission_"),
        people=tuple(
            (str(person.get(":sid", "")), str(person.get(":email", "")))
            for person in people
        ),
        when=str(data[folder].get(":created_at", "")),
        entry=folder,
    )
