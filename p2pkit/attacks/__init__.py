"""Attackers: protocols that misbehave on purpose, to test defenses.

Like any protocol they run on real sockets and in virtual time, but only inside a
cluster (`Cluster.add_attackers`). They can send to that cluster's nodes only; see
`core.addresses`. A system has its own attackers in ``systems/NAME/attacks.py``.
"""

from p2pkit._aliases import getattr_for
from p2pkit.attacks.eclipse import Eclipse, EclipseConfig
from p2pkit.attacks.poisoning import IndexPoisoner, Replayer, ValuePoisoner
from p2pkit.attacks.relaying import BlackHole
from p2pkit.attacks.spoofing import Forged
from p2pkit.attacks.sybil import Budgeted, Sybil, SybilConfig

__all__ = [
    "BlackHole", "Budgeted", "Eclipse", "EclipseConfig", "Forged", "IndexPoisoner",
    "Replayer", "Sybil", "SybilConfig", "ValuePoisoner",
]  # fmt: skip


__getattr__ = getattr_for(__name__)
