"""The picture of one operation: a `Story` as SVG, for the live view and for stills."""
