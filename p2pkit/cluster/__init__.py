"""Clusters of nodes, in separate processes or in virtual time.

`Cluster` is the entry point. It loads on first use, because host processes also import
this package and do not need it.
"""

import lazy_loader

from p2pkit._aliases import getattr_for

_lazy, __dir__, _exports = lazy_loader.attach_stub(__name__, __file__)
__getattr__ = getattr_for(__name__, _lazy, _exports)
