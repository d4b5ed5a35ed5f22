"""Readers of files that users bring: text tables, graphs and churn traces."""

import lazy_loader

__getattr__, __dir__, __all__ = lazy_loader.attach_stub(__name__, __file__)
