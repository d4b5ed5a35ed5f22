"""Similarity: find submissions that share more code than the exercise explains.

Code is split into overlapping token runs (k-grams) with all names replaced, so renaming
hides nothing. Code from the stub does not count, and neither does
what most of a class wrote: there are few ways to write five lines. A high share is a
reason to look at two notebooks, not proof.

References
----------
.. [1] S. Schleimer, D. Wilkerson, A. Aiken, "Winnowing: Local Algorithms for Document
   Fingerprinting", SIGMOD 2003: k-grams of normalized text, and why they work.
"""

import io
import keyword
import tokenize
from collections import Counter
from collections.abc import Mapping
from itertools import combinations
from typing import NamedTuple

RUN_TOKENS = 12
"""Tokens per run (k-gram): about a line and a half. Shorter ones match by chance."""

COMMON_SHARE = 0.5
"""Fraction of the students above which a token k-gram is too common to count."""

MIN_RUNS = 10
"""Minimum number of original token k-grams for a submission to be compared."""

_SKIPPED_TOKENS = {
    tokenize.COMMENT, tokenize.NL, tokenize.NEWLINE, tokenize.INDENT, tokenize.DEDENT,
    tokenize.ENCODING, tokenize.ENDMARKER,
}  # fmt: skip


class Pair(NamedTuple):
    """Two submissions, and the fraction of the smaller one's k-grams found in both."""

    one: str
    other: str
    share: float
    runs: int


def similar(
    sources: Mapping[str, str], stub: str = "", least: float = 0.6
) -> list[Pair]:
    """Return the pairs of submissions that share much of their original code.

    Parameters
    ----------
    sources : mapping of str to str
        The exported code of each student.
    stub : str
        The exported code of the released notebook.
    least : float
        The minimum share for a pair to be reported, 0 to 1.

    Returns
    -------
    list of Pair
        The most similar pair first.

    Examples
    --------
    >>> body = "x = [self.send(peer, 1) for peer in self.view if peer != sender][0]"
    >>> own = {"ada": body, "bob": body.replace("peer", "p"), "eve": "x = 1"}
    >>> [(pair.one, pair.other) for pair in similar(own)]
    [('ada', 'bob')]
    """
    stub_runs = token_runs(stub)
    runs = {student: token_runs(text) - stub_runs for student, text in sources.items()}
    counts = Counter(run for mine in runs.values() for run in mine)
    most = max(2, COMMON_SHARE * len(runs))  # so nothing is common below 3 students
    common = {run for run, count in counts.items() if count > most}
    own = {student: mine - common for student, mine in runs.items()}
    pairs = [
        Pair(a, b, len(own[a] & own[b]) / fewer, fewer)
        for a, b in combinations(sorted(own), 2)
        if (fewer := min(len(own[a]), len(own[b]))) >= MIN_RUNS
    ]
    alike = [pair for pair in pairs if pair.share >= least]
    return sorted(alike, key=lambda pair: (-pair.share, pair.one, pair.other))


def shared_lines(source: str, other: str, stub: str = "") -> set[int]:
    """Return the lines, by number, whose k-grams are in `other` but not the stub."""
    shared = token_runs(other) - token_runs(stub)
    words, lines = _tokens(source)
    spans = (slice(start, start + RUN_TOKENS) for start in range(len(words)))
    return {line for run in spans if tuple(words[run]) in shared for line in lines[run]}


def token_runs(source: str) -> frozenset[tuple[str, ...]]:
    """Return the token k-grams of source code; empty if it is not Python."""
    words, _ = _tokens(source)
    return frozenset(
        tuple(words[start : start + RUN_TOKENS])
        for start in range(len(words) - RUN_TOKENS + 1)
    )


def _tokens(source: str) -> tuple[list[str], list[int]]:
    """Return a source's tokens, with all names replaced, and their line numbers."""
    words = []
    lines = []
    try:
        for token in tokenize.generate_tokens(io.StringIO(source).readline):
            if token.type not in _SKIPPED_TOKENS:
                is_name = token.type == tokenize.NAME
                is_name = is_name and not keyword.iskeyword(token.string)
                words.append("name" if is_name else token.string)
                lines.append(token.start[0])
    except tokenize.TokenError, SyntaxError:
        return [], []
    return words, lines
