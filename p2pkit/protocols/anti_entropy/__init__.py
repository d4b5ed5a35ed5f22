"""Anti-entropy: two nodes compare their data, and one or both catch up.

Read ``node`` for the protocol, then ``store`` for a node's data, its digest and the
rule that picks between two versions. ``replica`` dates and checks writes, and
``messages`` has the messages and settings.
"""

from p2pkit.protocols.anti_entropy.messages import AntiEntropyConfig, Updated
from p2pkit.protocols.anti_entropy.node import AntiEntropy
from p2pkit.protocols.anti_entropy.store import LastWriter, VersionVectors

__all__ = [
    "AntiEntropy", "AntiEntropyConfig", "LastWriter", "Updated", "VersionVectors",
]  # fmt: skip
