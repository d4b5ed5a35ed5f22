"""Convert a notebook to plain Markdown, with its pictures as files."""

import re
from base64 import b64decode
from dataclasses import dataclass, field
from hashlib import sha1
from html import escape
from typing import Any

from latex2mathml.converter import convert

Cell = dict[str, Any]

DATA_URI = re.compile(r'src="data:image/png;base64,([^"]+)"')
ANSI = re.compile(r"\x1b\[[\d;]*m")
EMPTY_HEADER = re.compile(r"<th([^>]*)></th>")
CODE_OR_MATH = re.compile(
    r"(?P<code>`+).*?(?P=code)|<!--.*?-->|\\\$"
    r"|\$\$(?P<block>.+?)\$\$|\$(?P<inline>[^$\n]+)\$",
    re.DOTALL,
)
"""Formulas as Jupyter finds them, and the places where a dollar sign starts none."""

LOGARITHM = re.compile(
    r"(?<!<msub>)(?<!<msup>)(?<!<msubsup>)<mi>l(n|og)</mi>(?=<m[in]>)"
)
"""A logarithm right before its argument; browsers put no space between them."""

FOLDED = {
    "# Setup": "Imports and seed",
    "# Diagram": "Code of this picture",
    "# Plot": "Code of this picture",
}
"""Titles of the collapsed cells that a reader may open; others hold answers."""

COLLAPSED_HEADING = "jp-MarkdownHeadingCollapsed"
"""JupyterLab's mark on a heading whose section is folded."""


@dataclass
class Page:
    """A notebook as Markdown.

    Outputs and formulas are placeholders, which `with_outputs` replaces after the
    Markdown is rendered: HTML with handlers and blank lines would not survive that.
    """

    markdown: str = ""
    outputs: list[str] = field(default_factory=list)
    formulas: list[str] = field(default_factory=list)
    pictures: dict[str, bytes] = field(default_factory=dict)

    @classmethod
    def of(cls, notebook: dict[str, Any]) -> Page:
        """Convert a notebook, without the cells that wait for the reader's code."""
        page, parts = cls(), []
        for first, *others in _sections(notebook["cells"]):
            if first["metadata"].get(COLLAPSED_HEADING):
                heading, _, text = page._cell(first).partition("\n")
                body = _paragraphs([text, *map(page._cell, others)])
                parts.append(_folded("section", heading.lstrip("# "), body))
            else:
                parts += map(page._cell, [first, *others])
        page.markdown = _paragraphs(parts) + "\n"
        return page

    def with_outputs(self, html: str) -> str:
        """Return the rendered page with the outputs and formulas in their places."""
        box = '<div class="output" tabindex="0" data-search-exclude>{}</div>'
        html = re.sub(r"⟦(\d+)⟧", lambda found: self.formulas[int(found[1])], html)
        return re.sub(
            r"<!-- output (\d+) -->",
            lambda found: box.format(self.outputs[int(found[1])]),
            html,
        )

    def _cell(self, cell: Cell) -> str:
        source = "".join(cell["source"])
        if cell["cell_type"] == "markdown":
            source = CODE_OR_MATH.sub(self._formula, source)
            return source.replace("<details>", '<details markdown="1">')
        if re.match(r"# (Exercise \d+: your work|Check:)", source):
            return ""
        parts = []
        code = f"````python\n{source}\n````"
        if title := FOLDED.get(source.partition(":")[0]):
            parts.append(_folded("drawing", title, code))
        elif not cell["metadata"].get("jupyter", {}).get("source_hidden"):
            parts += [] if source == "Score()" else [code]
        if html := "".join(map(self._html, cell.get("outputs", ()))):
            parts.append(f"<!-- output {len(self.outputs)} -->")
            self.outputs.append(html)
        return _paragraphs(parts)

    def _formula(self, found: re.Match[str]) -> str:
        if not (latex := found["block"] or found["inline"]):
            return "$" if found[0] == r"\$" else found[0]
        mathml = convert(latex, display="block" if found["block"] else "inline")
        if unknown := re.search(r">(\\[A-Za-z]+)<", mathml):
            reason = f"the site cannot typeset {unknown[1]} in {latex}; use plain LaTeX"
            raise ValueError(reason)
        self.formulas.append(LOGARITHM.sub(r'\g<0><mspace width="0.17em"/>', mathml))
        return f"⟦{len(self.formulas) - 1}⟧"

    def _html(self, output: dict[str, Any]) -> str:
        data = {
            kind: "".join(value)
            for kind, value in output.get("data", {}).items()
            if kind.startswith(("text/", "image/"))
        }
        text = escape(
            ANSI.sub("", "".join(output.get("text", data.get("text/plain", ""))))
        )
        if html := data.get("text/html"):
            html = EMPTY_HEADER.sub(r"<td\1></td>", html)
            return DATA_URI.sub(lambda uri: self._source(b64decode(uri[1])), html)
        if svg := data.get("image/svg+xml"):
            return f'<img {self._source(svg.encode(), "svg")} alt="{text}">'
        if png := data.get("image/png"):
            return f'<img {self._source(b64decode(png))} alt="{text}">'
        return f"<pre>{text}</pre>" if text.strip() else ""

    def _source(self, data: bytes, suffix: str = "png") -> str:
        name = f"pictures/{sha1(data).hexdigest()[:16]}.{suffix}"
        self.pictures[name] = data
        return f'src="{name}"'


def _sections(cells: list[Cell]) -> list[list[Cell]]:
    """Split cells before each that begins with a second-level heading."""
    sections: list[list[Cell]] = []
    for cell in cells:
        is_markdown = cell["cell_type"] == "markdown"
        if not sections or (is_markdown and "".join(cell["source"]).startswith("## ")):
            sections.append([])
        sections[-1].append(cell)
    return sections


def _folded(kind: str, title: str, markdown: str) -> str:
    start = f'<details class="{kind}" markdown="1"><summary>{title}</summary>'
    return _paragraphs([start, markdown, "</details>"])


def _paragraphs(parts: list[str]) -> str:
    return "\n\n".join(filter(None, parts))
