"""The green bands in the figure of a call."""

from p2pkit.observe.frames import HUES


def green_links(svg):
    """Return the names at the ends of each band; a pile of copies has none."""
    nodes = svg.iterfind(".//*[@data-node]")
    names = {node.get("data-spot"): node.get("data-node") for node in nodes}
    return [
        (names.get(link.get("data-from")), names.get(link.get("data-to")))
        for link in svg.iterfind(".//*[@data-from]")
        if link.find(f"*[@stroke='{HUES['green']}']") is not None
    ]
