"""Attackers: protocols that misbehave on purpose, to test defenses.

Like any protocol they run on real sockets and in virtual time, but only inside a
cluster (`Cluster.add_attackers`). They can send to that cluster's nodes only; see
`core.addresses`. A system has its own attackers in ``systems/NAME/attacks.py``.
"""

import lazy_loader

from p2pkit._aliases import getattr_for

_lazy, __dir__, _exports = lazy_loader.attach_stub(__name__, __file__)
__getattr__ = getattr_for(__name__, _lazy, _exports)
