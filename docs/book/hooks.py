"""mkdocs hooks that add the lectures, labs, gallery, reference and playground."""

import json
import re
import shutil
import sys
from pathlib import Path
from typing import Any

from mkdocs.exceptions import PluginError
from mkdocs.structure.files import File, Files

sys.path.insert(0, str(Path(__file__).parents[2]))

from docs.book import BUILT, PLAYGROUND, ROOT, reference
from docs.book.notebooks import Page
from p2pkit.classroom.lectures.course import (
    PARTS,
    numbered_paths,
    rewrite_links,
    subject_of,
    with_listings,
)

LECTURES = {
    name: f"course/{subject_of(name)}.md" for name in numbered_paths(ROOT / "notebooks")
}
"""Each lecture's page. Addresses have no number, so they survive a new order."""

REDIRECTS = {
    "00_start_here": "start_here",
    "01_reading_the_overlay": "reading_the_overlay",
    "supernodes": "discovery",
}
"""Former pages of the course, and where their content is now."""

LABS = sorted(
    (path.stem for path in ROOT.glob("labs/lab*.ipynb")),
    key=lambda name: int(name[3:].partition("_")[0]),
)
MOVED = {
    **{f"notebooks/{name}.ipynb": f"docs/{page}" for name, page in LECTURES.items()},
    **{f"labs/{name}.ipynb": f"docs/labs/{name}.md" for name in LABS},
    "labs/README.md": "docs/students.md",
    "docker/README.md": "docs/containers.md",
    "CHANGELOG.md": "docs/changelog.md",
    "CONTRIBUTING.md": "docs/contributing.md",
    "SECURITY.md": "docs/security.md",
}
"""Repository files, mapped to their page paths under docs/."""

THUMBNAIL = re.compile(r'<img src="thumbnails/([\w-]+)\.webp"[^>]*>')

SEARCH_BOOSTS = {"course": 1.5, "labs": 0.5, "reference": 0.2}
"""By folder: a search for a term should find the lecture that explains it first."""

_notebooks: dict[str, Page] = {}


def on_config(config: Any) -> None:
    """Put the lectures and the labs into their sections of the navigation."""
    sections = {key: value for entry in config.nav for key, value in entry.items()}
    for number, (part, names) in enumerate(PARTS.items(), start=1):
        pages = [{_label(name): LECTURES[name]} for name in names]
        sections["Course"].append({f"{number}. {part}": pages})
    sections["Labs"] += [f"labs/{name}.md" for name in LABS]


def on_files(files: Files, config: Any) -> None:
    """Add the generated pages, and point links between repository files at them."""

    def add(path: str, content: str | bytes) -> None:
        if old := files.get_file_from_path(path):
            files.remove(old)
        files.append(File.generated(config, path, content=content))

    texts = {
        one.src_uri: rewrite_links(
            with_listings(one.content_string), *[f"docs/{one.src_uri}"] * 2, MOVED
        )
        for one in files.documentation_pages()
    }
    for old, new in MOVED.items():
        path = new.removeprefix("docs/")
        if old.endswith(".ipynb"):
            page = _notebooks[path] = Page.of(_read(old))
            texts[path] = rewrite_links(page.markdown, old, new, MOVED)
            for name, data in page.pictures.items():
                add(f"{Path(path).parent}/{name}", data)
        elif path not in texts:
            texts[path] = rewrite_links(
                (ROOT / old).read_text("utf-8"), old, new, MOVED
            )
    texts["gallery.md"] = THUMBNAIL.sub(
        r'<a href="gallery/\1.html">\g<0></a>', texts["gallery.md"]
    )
    texts["reference/commands.md"] = "\n\n".join(reference.command_line())
    for path, text in reference.filled(texts).items():
        boost = SEARCH_BOOSTS.get(path.partition("/")[0], 1)
        add(path, f"---\nsearch:\n  boost: {boost}\n---\n\n{text}")
    for old, new in REDIRECTS.items():
        if f"course/{old}.md" not in texts:
            add(f"course/{old}.html", _redirect(f"{new}.html"))
    for recording in BUILT.rglob("*.html"):
        add(recording.relative_to(BUILT).as_posix(), recording.read_bytes())


def on_page_content(html: str, page: Any, **_: Any) -> str:
    """Put a notebook's outputs into its rendered page."""
    notebook = _notebooks.get(page.file.src_uri)
    return notebook.with_outputs(html) if notebook else html


def on_post_build(config: Any) -> None:
    """Put the playground, if it was built, in place of the page that stands for it."""
    if (PLAYGROUND / "playground.html").is_file():
        shutil.copytree(PLAYGROUND, config.site_dir, dirs_exist_ok=True)
        with_links = ROOT / "docs" / "playground" / "page.html"
        shutil.copyfile(with_links, Path(config.site_dir, "playground.html"))


def _redirect(address: str) -> str:
    return (
        '<!doctype html><html lang="en"><title>Moved</title>'
        f'<meta http-equiv="refresh" content="0; url={address}">'
        f'<a href="{address}">This lecture has moved.</a></html>'
    )


def _read(name: str) -> dict[str, Any]:
    is_lecture = name.startswith("notebooks/")
    path = BUILT / "course" / Path(name).name if is_lecture else ROOT / name
    if not path.is_file():
        reason = f"{name} has not been executed for the site; run make docs"
        raise PluginError(reason)
    return json.loads(path.read_text("utf-8"))


def _label(name: str) -> str:
    """Return a lecture's number and subject: its title up to the question."""
    title = "".join(_read(f"notebooks/{name}.ipynb")["cells"][0]["source"])
    subject = title.removeprefix("# ").partition("\n")[0].partition(":")[0]
    number = name.partition("_")[0]
    return f"{number}. {subject}" if number[0].isdigit() else subject
