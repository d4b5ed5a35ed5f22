"""Which lab's assignment a download is from.

A student may send one lab's notebook to another lab's assignment, which must change no
grade. A download's lab is evident if the settings tie it to one, or if it is the only
lab of which most submitters have a notebook. Otherwise the teacher names it, as for a
second lab that most of them sent. Downloads that share an upload are of one assignment,
so one answer holds for them all.
"""

import re
from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from functools import cached_property
from itertools import combinations

from p2pkit.classroom.grading.settings import Settings
from p2pkit.classroom.grading.submissions.attempts import Attempt, Download, Sighting
from p2pkit.classroom.grading.submissions.migration import OldDecisions
from p2pkit.classroom.grading.submissions.platforms import COLUMNS, Label
from p2pkit.classroom.grading.submissions.register import Register
from p2pkit.classroom.grading.submissions.spare_uploads import first_by_name
from p2pkit.classroom.grading.submissions.times import upload_number
from p2pkit.classroom.lab_files.tables import plain_word

_File = tuple[Attempt, Sighting]

MIXED = (
    "{} holds notebooks of {}, so their grades are withheld; name the lab of its "
    "assignment: grade it with --assignment LAB"
)

SECOND_LAB = (
    "{} is for {}, but most of its students also sent {}, which is not graded from it; "
    "grade it with {} if its assignment collects that too, and else with {}"
)

RIVALS = (
    "{} and {} may be from different assignments, although both hold {}; name the lab "
    "of each: grade it with --assignment LAB"
)

MAX_STRAY_SHARE = 0.1
"""The share of submitters with another lab that is taken for their own mistake."""


class Assignments:
    """Knows the labs of some downloads; `questions` asks about the others."""

    def __init__(
        self,
        attempts: Sequence[Attempt],
        downloads: Mapping[str, Download],
        register: Register,
        settings: Settings,
    ) -> None:
        self.downloads = downloads
        self.register = register
        self.settings = settings
        self._files = self._by_download(first_by_name(attempts))
        notebooks = (attempt for attempt in attempts if not attempt.is_unread)
        self._notebooks = self._by_download(notebooks)  # with the spares
        self._old = OldDecisions(downloads, self._files)
        self._downloads_of = {
            attempt.id: {sighting.download for sighting in attempt.sightings}
            for attempt in attempts
        }
        uploads = {id_: self._uploads(id_) for id_ in self._files}
        implied = {id_: self._implied_labs(id_) for id_ in self._files}
        self._labs: dict[str, set[str]] = {}  # by download; empty if it is not evident
        self._mixed: dict[str, str] = {}  # by download, the question for the teacher
        self._contested: set[str] = set()  # those with over `MAX_STRAY_SHARE`
        self._confirmed: set[str] = set()  # the downloads whose labs were stated
        for id_ in self._files:
            same = [
                other
                for other in uploads
                if other == id_ or uploads[other] & uploads[id_]
            ]
            self._labs[id_] = self._labs_of(id_, same, implied)
        self._entries = {
            id_: {(attempt.id, sighting.label.entry) for attempt, sighting in files}
            for id_, files in self._files.items()
        }
        self._rivals = {
            frozenset(pair): question
            for pair in combinations(sorted(self._files), 2)
            if (question := self._rivalry(*pair))
        }

    @cached_property
    def questions(self) -> list[str]:
        """What the teacher must state, unless all attempts in a download are marked."""
        marks = self.settings.attempts
        marked = {
            id_
            for id_, files in self._files.items()
            if all(attempt.id in marks for attempt, _ in files)
        }
        mixed = {text for id_, text in self._mixed.items() if id_ not in marked}
        rivals = {text for pair, text in self._rivals.items() if not pair & marked}
        return sorted(mixed | rivals)

    def accepted(self, attempt: Attempt) -> tuple[Sighting, ...]:
        """Return the sightings of an attempt in its own lab's assignment."""
        return tuple(
            sighting
            for sighting in attempt.sightings
            if self._is_accepted(attempt, sighting)
        )

    def sent_to(self, attempt: Attempt) -> set[str]:
        """Return the labs of the other assignments to which a notebook was sent."""
        downloads = self._downloads_of[attempt.id] & self._labs.keys()
        labs = (self._labs[id_] for id_ in downloads)
        return set[str]().union(*(slugs for slugs in labs if attempt.lab not in slugs))

    def questions_on(self, attempts: Iterable[Attempt]) -> list[str]:
        """Return the questions about these attempts' downloads of an unknown lab."""
        return sorted(
            {
                self._mixed[id_]
                for attempt in attempts
                for id_ in self._downloads_of[attempt.id] & self._mixed.keys()
                if attempt.lab not in self._labs[id_]
            }
        )

    def rivalry(self, counts: Attempt, others: Iterable[Attempt]) -> str:
        """Return a question if the attempt may replace another assignment's attempt."""
        ours = {sighting.download for sighting in counts.sightings}
        theirs = {
            sighting.download
            for attempt in others
            if attempt.content != counts.content
            for sighting in attempt.sightings
        }
        questions = [
            self._rivals.get(frozenset((download, other)), "")
            for download in ours
            for other in theirs
            if not self._old.replaced(download, other)
        ]
        return max(questions, default="")

    def _by_download(self, attempts: Iterable[Attempt]) -> dict[str, list[_File]]:
        files = defaultdict(list)
        for attempt in attempts:
            for sighting in attempt.sightings:
                if sighting.download in self.downloads:
                    files[sighting.download].append((attempt, sighting))
        return files

    def _is_accepted(self, attempt: Attempt, sighting: Sighting) -> bool:
        if sighting.download not in self.downloads:
            return True
        if sighting.download in self._old and sighting.download not in self._confirmed:
            return self._old.accepted(attempt, sighting.download)
        return attempt.lab in self._labs[sighting.download]

    def _labs_of(
        self, id_: str, same: list[str], implied: Mapping[str, set[str]]
    ) -> set[str]:
        """Return a download's labs: as named, as the settings imply, or as evident."""
        named = {lab for other in same for lab in self.downloads[other].labs}
        tied = implied[id_] or set[str]().union(*(implied[other] for other in same))
        if not (named or tied):
            return self._evident_labs(id_, same)
        self._confirmed.add(id_)
        if not named:
            self._ask_for_second_lab(id_, same, tied)
        return {*self.downloads[id_].labs} or named or tied

    def _implied_labs(self, id_: str) -> set[str]:
        """Return the labs to which the settings tie a download."""
        labels = {sighting.label for _, sighting in self._files[id_]}
        labs = {slug for label in labels for slug in self.register.assignments(label)}
        blackboard_titles = {title for label in labels for title in titles(label)}
        for slug, lab in self.settings.labs.items():
            column = COLUMNS["Blackboard"].fullmatch(lab.grade_column)
            title = plain_word(column["name"] if column else lab.grade_column)
            if title and title in blackboard_titles:
                labs.add(slug)
        return labs

    def _evident_labs(self, id_: str, same: list[str]) -> set[str]:
        """Return the lab of an assignment's downloads; ask if it is not evident."""
        if any(other in self._old for other in same):
            return self._old.labs(same)
        downloads = (self.downloads[other] for other in same)
        fullest = max(
            downloads, key=lambda download: (len(download.holds), download.name)
        )
        labs = self._labs_sent(same)
        if len(evident := _common(labs) or {*fullest.holds}) > 1:
            self._mixed[id_] = MIXED.format(fullest.name, " and ".join(fullest.holds))
            return set()
        if sum(map(evident.isdisjoint, labs)) > MAX_STRAY_SHARE * len(labs):
            self._contested.add(id_)
        return evident

    def _ask_for_second_lab(self, id_: str, same: list[str], labs: set[str]) -> None:
        """Ask about any lab other than `labs` that most submitters sent."""
        sent = self._labs_sent(same)
        common = _common(sent)
        is_mistake = len(sent) == 1 and not common & labs  # of the only submitter
        if (others := common - labs) and not is_mistake:
            name = max(self.downloads[other].name for other in same)
            texts = (" and ".join(sorted(slugs)) for slugs in (labs, others))
            options = (
                " ".join(f"--assignment {slug}" for slug in sorted(slugs))
                for slugs in (labs | others, labs)
            )
            self._mixed[id_] = SECOND_LAB.format(name, *texts, *options)

    def _labs_sent(self, downloads: list[str]) -> list[set[str]]:
        return _labs_by_submitter(
            file for id_ in downloads for file in self._notebooks[id_]
        )

    def _uploads(self, id_: str) -> set[tuple[str, str]]:
        """Return a download's uploads whose names are specific to one assignment."""
        return {
            (attempt.id, sighting.label.entry)
            for attempt, sighting in self._files[id_]
            if sighting.label.platform != "ilias"
            if sighting.label.platform != "moodle"
            or not self.register.is_group(sighting.label, attempt.lab)
        }

    def _rivalry(self, download: str, other: str) -> str:
        """Return a question if two downloads of a lab may be of two assignments."""
        labs = self._labs[download] & self._labs[other]
        if not labs or {download, other} <= self._confirmed:
            return ""
        ours, theirs = self._entries[download], self._entries[other]
        if any(
            ours & entries and theirs & entries for entries in self._entries.values()
        ):
            return ""  # they share an upload, or a third download has one of each
        if not self._are_unrelated(download, other):
            return ""
        names = sorted(self.downloads[id_].name for id_ in (download, other))
        return RIVALS.format(*names, " and ".join(sorted(labs)))

    def _are_unrelated(self, *downloads: str) -> bool:
        """Return whether two downloads without a common upload are of two assignments.

        Blackboard and Brightspace name the assignment. Elsewhere a later download has
        all submitters of an earlier one; if most of its submitters replaced their files
        and others sent another lab, the majority may be the ones who erred. Moodle's
        numbers differ between assignments, so its attempts are never compared.
        """
        files = self._files

        def age(id_: str) -> tuple[int, str]:
            return max((upload_number(seen), seen.dated) for _, seen in files[id_])

        earlier, later = sorted(downloads, key=age)
        first, second = files[earlier][0][1].label, files[later][0][1].label
        if first.platform != second.platform or first.platform == "moodle":
            return False
        if first.platform == "brightspace":
            return re.split(r"\D", first.text)[1] != re.split(r"\D", second.text)[1]
        if first.platform == "blackboard":
            return {*titles(first)}.isdisjoint(titles(second))
        before, after = _submitters(files[earlier]), _submitters(files[later])
        replaces_most = len(before) > len(after) / 2
        return bool(before - after) or (replaces_most and later in self._contested)


def titles(label: Label) -> list[str]:
    """Return the readings of Blackboard's assignment title, the shortest first."""
    return [plain_word(label.text.removesuffix(login)) for login in label.logins]


def _labs_by_submitter(files: Iterable[_File]) -> list[set[str]]:
    """Return the labs of each submitter's work, or else those of her blank handouts."""
    worked: dict[str, set[str]] = defaultdict(set)
    blank: dict[str, set[str]] = defaultdict(set)
    for attempt, sighting in files:
        labs = blank if attempt.is_untouched else worked
        labs[sighting.label.text].add(attempt.lab)
    return [*(blank | worked).values()]


def _common(labs_by_submitter: list[set[str]]) -> set[str]:
    """Return the labs that most submitters sent."""
    votes = Counter(slug for slugs in labs_by_submitter for slug in slugs)
    return {slug for slug in votes if votes[slug] > len(labs_by_submitter) / 2}


def _submitters(files: list[_File]) -> set[object]:
    return {
        submitter
        for _, sighting in files
        for submitter in sighting.label.people
        or [sighting.label.team or sighting.label.name]
        if not sighting.label.is_test_student
    }
