"""The test harness.

A `Trial` tests your own protocol under random workloads and faults. A `Scenario` is one
scripted run, which the check of a lab applies to a student's code (a `Subject`).
"""

import lazy_loader

from p2pkit._aliases import getattr_for

_lazy, __dir__, __all__ = lazy_loader.attach_stub(__name__, __file__)
__getattr__ = getattr_for(__name__, _lazy)
