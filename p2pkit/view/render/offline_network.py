"""A pyvis network whose pages need no other host. Importing pyvis is slow."""

import copy
import re
import webbrowser
from collections.abc import Iterable
from typing import Any

from pyvis.network import Network

from p2pkit.core import LocalProtocolError
from p2pkit.runtime.files import save_file, user_path
from p2pkit.view.model.picture import Swatch
from p2pkit.view.render.network import ROUTE_PREFIX, link_id, thinned
from p2pkit.view.render.svg import legend_symbol
from p2pkit.view.text import escape

# Even with its resources in line, pyvis's template loads Bootstrap for a border.
_REMOTE_TAG = re.compile(r'<(link\s+href|script\s+src)="https:[^>]*>(</script>)?')


def _is_step(edge: dict[str, Any]) -> bool:
    return str(edge.get("id")).startswith(ROUTE_PREFIX)


def _page_edges(edges: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """Return a sample of the links, the visible route, and the user's own edges."""
    links = []
    others = []
    for edge in edges:
        if edge.get("id") == link_id(edge["from"], edge["to"]):
            links.append(edge)
        elif not (_is_step(edge) and edge.get("hidden")):
            others.append(edge)
    return [*thinned(links), *others]


class OfflineNetwork(Network):  # type: ignore[misc]
    """A `pyvis.network.Network` that writes one self-contained file."""

    _header = ""

    def explain(self, sentence: str, legend: Iterable[Swatch], caption: str) -> None:
        """Set what the page says above the network."""
        entries = (f"{legend_symbol(entry)} {escape(entry.text)}" for entry in legend)
        items = "".join(f"<span>{item}</span>" for item in (*entries, escape(caption)))
        self._header = (
            '<header style="font: 14px sans-serif; margin-bottom: 6px">'
            f'<p style="font-size: 18px; margin: 6px 0">{escape(sentence)}</p>'
            f'<div style="display: flex; flex-wrap: wrap; gap: 2px 18px">{items}</div>'
            "</header>"
        )

    def get_adj_list(self) -> dict[str, set[str]]:
        """Return each node's neighbors in the overlay, without the route's edges."""
        neighbors: dict[str, set[str]] = {name: set() for name in self.node_ids}
        for edge in self.edges:
            if not _is_step(edge):
                neighbors[edge["from"]].add(edge["to"])
        return neighbors

    def generate_html(
        self, name: str = "index.html", local: bool = True, notebook: bool = False
    ) -> str:
        """Return the page, which has only a sample of very many links."""
        if self.cdn_resources != "in_line":
            reason = (
                f"cannot write a page with cdn_resources={self.cdn_resources!r}: it is "
                "always one file that works offline, so leave it at 'in_line'"
            )
            raise LocalProtocolError(reason)
        has_template = notebook and self.template is not None
        shown = copy.copy(self)
        shown.edges = _page_edges(self.edges)
        page = Network.generate_html(shown, name, local, has_template)
        page = _REMOTE_TAG.sub("", page)
        before, start, body = page.rpartition("<body>")
        self.html: str = f"{before}{start}{self._header}{body}"
        return self.html

    def write_html(
        self,
        name: str,
        local: bool = True,
        notebook: bool = False,
        open_browser: bool = False,
    ) -> None:
        """Write the page to the file `name`."""
        # pyvis writes in the locale's encoding, which fails on Windows.
        path = user_path(name)
        save_file(path, self.generate_html(path.name, local, notebook).encode())
        if open_browser:
            webbrowser.open(path.resolve().as_uri())
