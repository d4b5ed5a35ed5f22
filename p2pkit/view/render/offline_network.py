"""A pyvis network whose pages need no other host. Importing pyvis is slow."""

import re
import webbrowser
from pathlib import Path

from pyvis.network import Network

# Even with its resources in line, pyvis's template loads Bootstrap for a border.
_REMOTE_TAG = re.compile(r'<(link\s+href|script\s+src)="https:[^>]*>(</script>)?')


class OfflineNetwork(Network):  # type: ignore[misc]
    """A `pyvis.network.Network` that writes one self-contained file."""

    def generate_html(
        self, name: str = "index.html", local: bool = True, notebook: bool = False
    ) -> str:
        """Return the page."""
        has_template = notebook and self.template is not None
        self.html = _REMOTE_TAG.sub(
            "", super().generate_html(name, local, has_template)
        )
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
        path = Path(name)
        path.write_text(self.generate_html(path.name, local, notebook), "utf-8")
        if open_browser:
            webbrowser.open(path.resolve().as_uri())
