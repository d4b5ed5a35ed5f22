"""One-line mutants, and the file that keeps a sample of them."""

from pathlib import Path

import msgspec

SAMPLE_FILE = Path(__file__).with_name("sample.json")


class Mutant(msgspec.Struct, frozen=True, omit_defaults=True):
    """A line of the package, what replaces it, and what is known about the change."""

    number: int
    path: str
    line: int  # when it was drawn
    above: str
    old: str
    new: str
    below: str
    was_caught: bool = False  # in the last recorded run
    catcher: str = ""  # the test to try first
    harmless: str = ""  # why no user can notice it

    def find_line(self, source: str) -> int | None:
        """Return the line's present number, or None if it has been rewritten.

        Of several equal lines, that with the same neighbors wins, and then the nearest.
        """
        lines = ["", *source.split("\n"), ""]

        def distance(line: int) -> tuple[int, int]:
            changes = (lines[line - 1] != self.above) + (lines[line + 1] != self.below)
            return changes, abs(line - self.line)

        equal = (line for line, text in enumerate(lines) if text == self.old)
        return min(equal, key=distance, default=None)

    def apply(self, source: str) -> str:
        line = self.find_line(source)
        assert line is not None
        lines = source.split("\n")
        lines[line - 1] = self.new
        return "\n".join(lines)


def load() -> list[Mutant]:
    return msgspec.json.decode(SAMPLE_FILE.read_bytes(), type=list[Mutant])


def save(mutants: list[Mutant]) -> None:
    text = msgspec.json.format(msgspec.json.encode(mutants), indent=1)
    SAMPLE_FILE.write_bytes(text + b"\n")
