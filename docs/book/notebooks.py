"""Convert a notebook to plain Markdown, with its pictures as files."""

from __future__ import annotations

import re
from base64 import b64decode
from dataclasses import dataclass, field
from hashlib import sha1
from html import escape
from typing import Any

DATA_URI = re.compile(r'src="data:image/png;base64,([^"]+)"')
ANSI = re.compile(r"\x1b\[[\d;]*m")
EMPTY_HEADER = re.compile(r"<th([^>]*)></th>")


@dataclass
class Page:
    """A notebook as Markdown.

    Outputs are placeholder comments, which `with_outputs` replaces after the Markdown
    is rendered: HTML with handlers and blank lines would not survive that.
    """

    markdown: str = ""
    outputs: list[str] = field(default_factory=list)
    pictures: dict[str, bytes] = field(default_factory=dict)

    @classmethod
    def of(cls, notebook: dict[str, Any]) -> Page:
        """Convert a notebook. Collapsed cells show only their outputs."""
        page, parts = cls(), []
        for cell in notebook["cells"]:
            source = "".join(cell["source"])
            if cell["cell_type"] == "markdown":
                parts.append(source.replace("<details>", '<details markdown="1">'))
                continue
            if not cell["metadata"].get("jupyter", {}).get("source_hidden"):
                parts.append(f"````python\n{source}\n````")
            if html := "".join(map(page._html, cell.get("outputs", ()))):
                parts.append(f"<!-- output {len(page.outputs)} -->")
                page.outputs.append(html)
        page.markdown = "\n\n".join(parts) + "\n"
        return page

    def with_outputs(self, html: str) -> str:
        """Return the rendered page with the outputs in their places."""
        box = '<div class="output" tabindex="0" data-search-exclude>{}</div>'
        return re.sub(
            r"<!-- output (\d+) -->",
            lambda found: box.format(self.outputs[int(found[1])]),
            html,
        )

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
