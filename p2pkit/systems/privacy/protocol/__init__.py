"""Hiding who sent a message: Dandelion and onion routing, on top of gossip.

These are teaching listings, not anonymity tools. ``diffusion`` is the gossip that both
build on, ``dandelion`` puts a stem before it, and ``onion`` relays a message through
three hops, with the encryption in ``layers`` and the relays' keys in ``directory``.
"""

from p2pkit.systems.privacy.protocol.dandelion import (
    Dandelion,
    DandelionConfig,
    Stemmed,
)
from p2pkit.systems.privacy.protocol.diffusion import Diffusion, DiffusionConfig
from p2pkit.systems.privacy.protocol.onion import Onion, OnionConfig, Opened, Relayed

__all__ = [
    "Dandelion", "DandelionConfig", "Diffusion", "DiffusionConfig", "Onion",
    "OnionConfig", "Opened", "Relayed", "Stemmed",
]  # fmt: skip
