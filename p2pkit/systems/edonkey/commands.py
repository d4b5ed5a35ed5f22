"""The links that eDonkey adds to ``p2pkit get``."""

from p2pkit.cli.links import LinkHandler

LINKS = LinkHandler(
    "an ed2k link",
    lambda link: link.strip().lower().startswith("ed2k:"),
    "p2pkit.systems.edonkey.cli:run_get",
)
