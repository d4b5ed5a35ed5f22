"""The fixture that the tests of the gossip protocols share."""

from tests.protocols.one_gossip_node import site

__all__ = ["site"]
