"""Ultrapeer election: each servent decides its own role.

What it shows: there is no vote. A servent with enough bandwidth and uptime offers to be
an ultrapeer. The ultrapeer that it contacts reports in a header whether its leaf slots
are running out; if not, the new node becomes its leaf. A capable leaf that finds no
free slot becomes an ultrapeer. An incapable one is refused, and the ultrapeer then asks
one of its own leaves to become an ultrapeer.
Source: A. Singla and C. Rohrs, "Ultrapeers: Another Step Towards Gnutella Scalability",
Lime Wire LLC (2002), sections 2 and 3. Read next: ``ultrapeer.py``.
"""

from p2pkit.core import Address, Recent
from p2pkit.protocols.gnutella.config import Role, RoleChanged, SupernodesConfig
from p2pkit.protocols.gnutella.links import Link, Links

ULTRAPEER = "ultrapeer"
LEAF = "leaf"
BOOTSTRAP = "bootstrap"

MAX_KNOWN_ULTRAPEERS = 200
"""Maximum ultrapeers that a bootstrap node remembers."""


class Election:
    """A servent's role (ultrapeer, leaf or bootstrap), and the rules to change it."""

    def __init__(self, config: SupernodesConfig, links: Links) -> None:
        self.ctx = links.ctx
        self.config = config
        self.links = links
        self.mode: Role = config.role
        self.since_s = self.ctx.now()
        self.role = LEAF
        self.known = Recent[Address, None](MAX_KNOWN_ULTRAPEERS)  # known ultrapeers
        self.refused_leaves = 0  # leaves refused since the last maintenance round
        self.begin()

    @property
    def is_ultrapeer(self) -> bool:
        """Whether this servent is an ultrapeer or is offering to be one."""
        return self.role == ULTRAPEER

    @property
    def is_leaf(self) -> bool:
        """Whether this servent is a leaf or is connecting as one."""
        return self.role == LEAF

    @property
    def is_capable(self) -> bool:
        """Whether this servent is ultrapeer-capable."""
        if self.mode != "auto":
            return self.mode == ULTRAPEER
        is_fast = self.config.speed_kbit >= self.config.min_speed_kbit
        return is_fast and self.ctx.now() - self.since_s >= self.config.min_uptime_s

    @property
    def is_needed(self) -> bool:
        """Whether this ultrapeer asks for more ultrapeers (X-Ultrapeer-Needed)."""
        taken = self.config.needed_at * self.config.max_leaves
        few = self.count(ULTRAPEER) < self.config.degree
        return few or self.count(LEAF) >= taken

    def begin(self) -> None:
        """Set the initial role: capable servents offer to be ultrapeers."""
        if self.mode == "auto":
            self.role = ULTRAPEER if self.is_capable else LEAF
        else:
            self.role = self.mode

    def start_network(self) -> None:
        """Become an ultrapeer, as the first servent of a new network."""
        if self.mode == "auto":
            self.set_role(ULTRAPEER, "nobody else is here")

    def count(self, role: str, but: Link | None = None) -> int:
        """Return the number of open links to peers with a role, excluding `but`."""
        links = self.links.open()
        return sum(link.role == role for link in links if link is not but)

    def missing_links(self) -> int:
        """Return how many links to ultrapeers are missing."""
        wanted = {ULTRAPEER: self.config.degree, LEAF: self.config.ultrapeers_per_leaf}
        links = self.links.by_stream.values()
        under_way = sum(link.outbound and not link.is_open for link in links)
        there = self.count(ULTRAPEER) + under_way + len(self.links.dialing)
        return max(0, wanted.get(self.role, 0) - there)

    def set_role(self, role: str, reason: str) -> None:
        if role != self.role:
            self.role = role
            self.ctx.emit(RoleChanged(role, reason))

    def promote(self, reason: str) -> bool:
        """Become an ultrapeer if capable; return whether the role changed."""
        if self.role != LEAF or not self.is_capable:
            return False
        self.set_role(ULTRAPEER, reason)
        return True

    def demote_if_unneeded(self, link: Link) -> None:
        """Become a leaf if the peer reports that no more ultrapeers are needed.

        An ultrapeer with leaves or with a fixed role does not step down. Existing links
        are closed, because those peers still regard us as an ultrapeer.
        """
        answer = link.greeting.header("x-ultrapeer-needed").lower()
        is_free = self.mode == "auto" and self.is_ultrapeer and not self.count(LEAF)
        if answer == "false" and is_free:
            self.set_role(LEAF, "an ultrapeer has places and needs no other beside it")
            for other in list(self.links.open()):
                self.links.close(other, 200, "Becoming a leaf")


def declared_role(link: Link) -> str:
    """Return the role in a peer's handshake; ``stream`` if it declares none."""
    header = link.greeting.header("x-ultrapeer").lower()
    return {"true": ULTRAPEER, "false": LEAF}.get(header, "stream")
