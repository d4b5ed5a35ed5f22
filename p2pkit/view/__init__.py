"""Visualization: the live view, stills, recordings and plots.

Modules load on first use, so a cluster runs without pyvis, matplotlib or the page
server.
"""

import lazy_loader

from p2pkit._aliases import getattr_for

_lazy, __dir__, _exports = lazy_loader.attach_stub(__name__, __file__)
__getattr__ = getattr_for(__name__, _lazy, _exports, ["byte_map", "ring_figures"])
