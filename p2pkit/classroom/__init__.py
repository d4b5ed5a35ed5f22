"""Teaching support: labs, grading, the sandbox, and helpers for lectures.

Each name is imported on first use.
"""

import lazy_loader

from p2pkit._aliases import getattr_for

# Bound now, or importing the module `listing` would hide the function.
from p2pkit.classroom.listing import listing as listing

_lazy, __dir__, __all__ = lazy_loader.attach_stub(__name__, __file__)
__getattr__ = getattr_for(__name__, _lazy)
