"""Switching the defenses of ``hardened.py`` at a running node, for demonstrations.

A node's id cannot change, so one that is to enforce BEP 42 later must start with
``bep42=True``: its id then fits, while local addresses are still exempt from the check.
"""

import sys
from typing import Any

from p2pkit.core import Context, LocalProtocolError
from p2pkit.protocols.kademlia.hardened import HardenedTable
from p2pkit.protocols.kademlia.messages import KademliaConfig
from p2pkit.protocols.kademlia.node import Kademlia


class SwitchableKademlia(Kademlia):
    """A Kademlia node whose eclipse defenses can be switched while it runs."""

    def __init__(self, ctx: Context, config: KademliaConfig | None = None) -> None:
        super().__init__(ctx, config)
        self._table = HardenedTable(ctx.me.id, self.config.k, self.config.max_misses, 1)
        self.peers.table = self.responder.table = self._table
        self.configure()

    def configure(self, **defenses: Any) -> None:
        """Change `max_per_net`, `bep42` or `paths`; evict the contacts they forbid."""
        if unknown := sorted(set(defenses) - {"max_per_net", "bep42", "paths"}):
            reason = f"cannot change {unknown[0]}: only max_per_net, bep42 and paths"
            raise LocalProtocolError(reason)
        config = self.Config.of(self.config, **defenses)
        table = self._table
        hosts = {entry.contact.address[0] for entry in table}
        needs_addresses = config.max_per_net or config.bep42 == "enforce"
        if needs_addresses and hosts == {self.ctx.me.address[0]}:
            reason = (
                'max_per_net and bep42="enforce" cannot be measured here, since the '
                'nodes share an IP address: use virtual time, with carrier="virtual"'
            )
            raise LocalProtocolError(reason)
        self.config = self.peers.config = config
        table.max_per_net = self.config.max_per_net or sys.maxsize
        known = list(table)
        for bucket in table.buckets:
            known += bucket.replacements.values()
            bucket.entries.clear()
            bucket.replacements.clear()
        for entry in known:
            if not entry.misses and self.peers.valid_contacts([entry.contact]):
                table.on_response(entry.contact, entry.heard_s)
