"""Parts of the sentences of checks and commands."""


def pluralize(number: int, noun: str, plural: str = "") -> str:
    """Return a number with its noun; `plural` is for one that takes no plain s.

    Examples
    --------
    >>> pluralize(1, "lab"), pluralize(2, "lab"), pluralize(2, "copy", "copies")
    ('1 lab', '2 labs', '2 copies')
    """
    return f"{number:,} {noun if number == 1 else plural or f'{noun}s'}"
