"""Browser assets: the JavaScript module and HTML pages.

The page and the widget use the same module, and there is no build step. The numbered
files of ``static`` share one scope and are concatenated in name order. The ES modules
of ``static/modules`` and the copy of vis-network that pyvis ships are embedded as text,
so nothing is fetched from another host.
"""

import base64
import gzip
import json
import re
from functools import cache
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path
from typing import Any

STATIC = Path(__file__).parent / "static"

PICTURE_FILES = ("00_modules.js", "30_stage.js", "85_picture.js")
"""The JavaScript files that a static picture needs."""

_IMPORT = re.compile(r'^import (\{[^}]*\}) from "\./modules/([\w-]+\.js)";', re.M)


@cache
def module(*names: str) -> str:
    """Return the ES module, about 300 KB, or only the files named. Needs pyvis.

    Its exports: ``mount(element, port)``, ``pagePort(token)``, ``filePort(opening)``.
    """
    paths = [STATIC / name for name in names] or sorted(STATIC.glob("*.js"))
    script = "\n".join(path.read_text("utf-8") for path in paths)
    sources = _sources([name for _, name in _IMPORT.findall(script)])
    # `var`, because several files of the one scope may import the same name.
    script = _IMPORT.sub(r'var \1 = await import(moduleUrl("\2"));', script)
    embedded = json.dumps(sources).replace("<", "\\u003c")
    return f'const LIBRARY = "{library()}";\nconst MODULES = {embedded};\n{script}'


def _sources(wanted: list[str]) -> dict[str, str]:
    """Return the source of these modules, and of all that they import, by name."""
    sources: dict[str, str] = {}
    while wanted:
        if (name := wanted.pop()) not in sources:
            sources[name] = (STATIC / "modules" / name).read_text("utf-8")
            wanted += re.findall(r'from "\./([\w-]+\.js)"', sources[name])
    return sources


@cache
def style() -> str:
    """Return the style sheet; every rule is scoped to the class ``p2pkit``."""
    return (STATIC / "style.css").read_text("utf-8")


@cache
def library() -> str:
    """Return the script of vis-network that pyvis ships: gzip, then base64."""
    # Importing pyvis would load IPython, which is slow.
    spec = find_spec("pyvis") or import_module("pyvis").__spec__
    assert spec is not None
    root = Path(str(spec.origin)).parent
    script = (root / "lib" / "vis-9.1.2" / "vis-network.min.js").read_bytes()
    return base64.b64encode(gzip.compress(script, mtime=0)).decode()


def page(
    start: str, policy: str, nonce: str, opening: str = "null", *files: str
) -> str:
    """Return a complete HTML page that embeds the JavaScript module.

    `start` is the JavaScript statement that renders the page's body. `policy` is the
    Content-Security-Policy, and `nonce` the script nonce that it allows. `opening` is
    the initial data of a saved page, as JSON. `files` are as for `module`.
    """
    parts = {
        "POLICY": policy,
        "STYLE": style(),
        # Escape "<", or a name could close the enclosing script element.
        "OPENING": opening.replace("<", "\\u003c"),
        "MODULE": module(*files),
        "START": start,
        "NONCE": nonce,
    }
    text = (STATIC / "page.html").read_text("utf-8")
    return re.sub(r"@([A-Z]+)@", lambda mark: parts[mark[1]], text)


def csp_header(nonce: str, connect: str) -> str:
    """Return a Content-Security-Policy that allows only our scripts and no other host.

    Blobs are allowed because vis-network and our modules are imported as blobs.
    """
    return (
        f"default-src 'none'; script-src 'nonce-{nonce}' blob:; "
        f"style-src 'unsafe-inline'; img-src data:; connect-src {connect}; "
        "base-uri 'none'; form-action 'none'"
    )


def write_page(model: dict[str, Any]) -> str:
    """Return a self-contained HTML page that shows a picture."""
    nonce = "p2pkit"
    rules = csp_header(nonce, connect="'none'")
    start = "showPicture(document.body, opening)"
    return page(start, rules, nonce, json.dumps(model), *PICTURE_FILES)
