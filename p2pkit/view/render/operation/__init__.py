"""The picture of one operation: a `CallSummary` as SVG, for views and for stills."""
