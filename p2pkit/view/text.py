"""Escaping of user-supplied names for SVG, HTML and matplotlib labels."""

import html
import re

UNPRINTABLE = re.compile("[\0-\x08\x0b-\x1f\x7f-\x9f\ud800-\udfff\ufffe\uffff]")
"""Characters that XML forbids, or for which fonts have no glyph."""


def escape_controls(text: str) -> str:
    r"""Return text with control characters written as escapes, such as ``\x1b``."""
    return UNPRINTABLE.sub(lambda match: ascii(match[0])[1:-1], text)


def escape(text: str, quote: bool = True) -> str:
    """Return text escaped for SVG or HTML."""
    return html.escape(escape_controls(text), quote)


def escape_mathtext(name: object) -> str:
    """Return a label that matplotlib shows verbatim, not parsing ``$x$`` as math."""
    return re.sub(r"\s", " ", escape_controls(str(name))).replace("$", r"\$")
