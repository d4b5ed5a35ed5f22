"""What a guest needs for a seat: a fit name, and a class that speaks the protocol."""

import re
import sys
import unicodedata
from collections.abc import Mapping
from typing import Any

from p2pkit.core import ClusterError, brief

VERSION = sys.modules["p2pkit"].__version__  # a subpackage must not import its parent
MAX_NAME_CHARS = 16

_INVISIBLE = re.compile(
    "[\u034f\u115f\u1160\u17b4\u17b5\u180b-\u180f\ufe00-\ufe0f\U000e0100-\U000e01ef]"
)
"""Letters and marks that are drawn as nothing: fillers and variation selectors."""

_HOMOGLYPHS = {
    "CYRILLIC CAPITAL LETTER": (
        "A=A, VE=B, ES=C, IE=E, EN=H, BYELORUSSIAN-UKRAINIAN I=I, JE=J, KA=K, EM=M, "
        "O=O, ER=P, DZE=S, TE=T, HA=X, U=Y, STRAIGHT U=Y"
    ),
    "CYRILLIC SMALL LETTER": (
        "A=a, ES=c, KOMI DE=d, IE=e, SHHA=h, BYELORUSSIAN-UKRAINIAN I=i, JE=j, "
        "PALOCHKA=l, O=o, ER=p, QA=q, DZE=s, WE=w, HA=x, U=y"
    ),
    "GREEK CAPITAL LETTER": (
        "ALPHA=A, BETA=B, EPSILON=E, ETA=H, IOTA=I, KAPPA=K, MU=M, NU=N, OMICRON=O, "
        "RHO=P, TAU=T, CHI=X, UPSILON=Y, ZETA=Z"
    ),
    "GREEK SMALL LETTER": "ALPHA=a, IOTA=i, OMICRON=o, RHO=p, UPSILON=u, NU=v",
    "LATIN SMALL LETTER": "ALPHA=a, SCRIPT G=g",
    "RIGHT SINGLE": "QUOTATION MARK='",
}
"""The common characters that look like one of ASCII, by their names in Unicode."""

_TO_ASCII = {
    ord(unicodedata.lookup(f"{prefix} {pair[:-2]}")): pair[-1]
    for prefix, pairs in _HOMOGLYPHS.items()
    for pair in pairs.split(", ")
}
_SAME_SHAPE = str.maketrans("I10", "llO")


def require_same_version(theirs: str) -> None:
    """Raise `ClusterError` unless a guest has the room's version of p2pkit."""
    if theirs != VERSION:
        reason = (
            f"this room runs p2pkit {VERSION}, and you have {theirs}: install the "
            "room's version"
        )
        raise ClusterError(reason)


def require_datagram_class(protocol_class: Any) -> None:
    """Raise `ClusterError` unless this is a protocol's class that uses datagrams."""
    if not isinstance(protocol_class, type) or not hasattr(protocol_class, "codec"):
        reason = (
            "a room needs the class of a protocol, such as textbook.Kademlia, not "
            f"{brief(protocol_class)}"
        )
        raise ClusterError(reason)
    if getattr(protocol_class, "carrier", None) != "datagram":
        reason = (
            f"{protocol_class.__name__} uses streams, and a room relays only "
            "datagrams: choose another class"
        )
        raise ClusterError(reason)


def clean_name(text: object) -> str:
    """Return a student's name as it is shown; raise `ClusterError` if it is unfit."""
    name = " ".join(unicodedata.normalize("NFKC", str(text)).split())
    is_text = isinstance(text, str) and all(map(_may_be_in_name, name))
    if not (is_text and name[:1].isalpha() and len(name) <= MAX_NAME_CHARS):
        reason = (
            f"{brief(text)} cannot be a name: begin with a letter, and use at most "
            f"{MAX_NAME_CHARS} letters, digits, spaces, dots, dashes and apostrophes"
        )
        raise ClusterError(reason)
    if _INVISIBLE.search(name):
        reason = f"the name {name!a} has an invisible character: type it again"
        raise ClusterError(reason)
    if re.fullmatch(r"[nN]\d+", name):
        reason = f"names such as {name} belong to the room's own nodes: choose another"
        raise ClusterError(reason)
    return name


def look_alike(name: str, other: str) -> bool:
    """Return whether two names could be taken for each other on the projector."""
    first = unicodedata.normalize("NFD", name).translate(_TO_ASCII)
    second = unicodedata.normalize("NFD", other).translate(_TO_ASCII)
    has_same_shape = first.translate(_SAME_SHAPE) == second.translate(_SAME_SHAPE)
    return has_same_shape or first.casefold() == second.casefold()


def _may_be_in_name(char: str) -> bool:
    """Return whether a character is a letter, a mark, a digit or mild punctuation."""
    return (
        unicodedata.category(char)[0] in "LMN"
        or char in " ._-'\N{RIGHT SINGLE QUOTATION MARK}"
    )


def messages_of(protocol_class: type[Any]) -> dict[str, str]:
    """Return the fields of each message; for a wire format, the name of its codec."""
    codec = protocol_class.codec
    if (kinds := getattr(codec, "types", None)) is None:
        return {type(codec).__name__: ""}
    return {
        kind.__name__: ", ".join(sorted(getattr(kind, "__struct_encode_fields__", ())))
        for kind in kinds
    }


def require_same_messages(protocol_class: type[Any], theirs: Mapping[str, str]) -> None:
    """Raise `ClusterError` with the first difference from the room's messages."""
    ours = messages_of(protocol_class)
    if theirs == ours:
        return
    if missing := [name for name in ours if name not in theirs]:
        difference = f"lacks {', '.join(missing)}"
    elif extra := [name for name in theirs if name not in ours]:
        difference = f"also has {', '.join(extra[:5])}"
    else:
        name = next(name for name in ours if ours[name] != theirs[name])
        difference = f"has {name}({theirs[name]}) in place of {name}({ours[name]})"
    reason = (
        f"this room runs {protocol_class.__name__} with the messages "
        f"{', '.join(ours)}, and your class {difference}: join with a class of that "
        "protocol, and leave its messages unchanged"
    )
    raise ClusterError(reason)
