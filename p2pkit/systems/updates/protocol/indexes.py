"""Package indexes in the formats that pip and apt read.

What it shows: both tools first fetch a list of names with hashes, and then refuse a
file that does not match. So the list's author is trusted, and no mirror is.
Source: PEP 503 and PEP 691 (the simple repository API, in HTML and JSON); the Debian
wiki, "DebianRepository/Format", flat repositories.
"""

import json
import re
from collections.abc import Iterable, Sequence
from hashlib import sha256
from html import escape
from typing import Any
from urllib.parse import quote

from p2pkit.systems.updates.protocol.messages import Entry

JSON = "application/vnd.pypi.simple.v1+json"
HTML = "application/vnd.pypi.simple.v1+html"

_DISTRIBUTION_NAME = re.compile(r"([\w.]+)-.+\.whl|([\w.-]+)-\d[^-]*\.(?:tar\.gz|zip)")
_CONTROL_FIELD = re.compile(r"^([A-Za-z][\w-]*):.*(?:\n[ \t]+\S.*)*", re.MULTILINE)
_GENERATED_FIELDS = {"filename", "size", "md5sum", "sha1", "sha256", "sha512"}


def normalize_name(name: str) -> str:
    return re.sub(r"[-_.]+", "-", name).lower()


def project_of(file: str) -> str:
    """Return the project name of a wheel or source archive; empty for other files.

    Examples
    --------
    >>> project_of("My_Tool-1.0-py3-none-any.whl"), project_of("my-tool-1.0.tar.gz")
    ('my-tool', 'my-tool')
    """
    match = _DISTRIBUTION_NAME.fullmatch(file)
    return normalize_name(match[1] or match[2]) if match else ""


def negotiate(accept: str) -> str:
    """Return the content type that an ``Accept`` header prefers.

    Examples
    --------
    >>> negotiate(f"text/html;q=0.01, {JSON}") == JSON, negotiate("*/*")
    (True, 'text/html')
    """
    weights = dict.fromkeys(("text/html", JSON, HTML), 0.0)
    for part in accept.lower().replace(".latest+", ".v1+").split(","):
        kind = part.partition(";")[0].strip()
        weight = re.search(r"q=(\d(\.\d*)?)", part)
        if kind in weights:
            weights[kind] = float(weight[1]) if weight else 1.0
    return max(weights, key=weights.__getitem__)


def projects_page(entries: Iterable[Entry], form: str) -> str:
    names = sorted({project_of(entry.name) for entry in entries} - {""})
    if form == JSON:
        return _render_json(projects=[{"name": name} for name in names])
    return _render_html(f'<a href="{name}/">{name}</a>' for name in names)


def project_page(name: str, entries: Sequence[Entry], form: str) -> str:
    """Render a project's file list; an entry's `about` is its Requires-Python."""
    files = []
    links = []
    for entry in entries:
        url = f"../../files/{quote(entry.name)}"
        hashed = entry.sha256.hex()
        file = {"filename": entry.name, "url": url, "hashes": {"sha256": hashed}}
        files.append(file | {"requires-python": entry.about} if entry.about else file)
        needs = f' data-requires-python="{escape(entry.about)}"' if entry.about else ""
        links.append(f'<a href="{url}#sha256={hashed}"{needs}>{entry.name}</a>')
    return _render_json(name=name, files=files) if form == JSON else _render_html(links)


def _render_json(**fields: Any) -> str:
    return json.dumps({"meta": {"api-version": "1.0"}, **fields})


def _render_html(links: Iterable[str]) -> str:
    head = '<meta name="pypi:repository-version" content="1.0"><title>p2pkit</title>'
    body = "<br>\n".join(links)
    return f"<!DOCTYPE html>\n<html><head>{head}</head><body>\n{body}\n</body></html>\n"


def render_packages(entries: Iterable[Entry]) -> bytes:
    """Render apt's Packages index from the control fields of the .deb entries."""
    stanzas = []
    for entry in entries:
        fields = {x[1].lower(): x[0] for x in _CONTROL_FIELD.finditer(entry.about)}
        if entry.name.endswith(".deb") and {"package", "version"} <= fields.keys():
            lines = [fields[name] for name in fields if name not in _GENERATED_FIELDS]
            lines += f"Filename: files/{entry.name}", f"Size: {entry.size}"
            stanzas.append("\n".join([*lines, f"SHA256: {entry.sha256.hex()}\n"]))
    return "\n".join(stanzas).encode()


def release(listed: bytes, date: str) -> bytes:
    """Render apt's Release file, which holds the hash of the Packages file."""
    line = f"{sha256(listed).hexdigest()} {len(listed)} Packages"
    return f"Origin: p2pkit\nDate: {date}\nSHA256:\n {line}\n".encode()
