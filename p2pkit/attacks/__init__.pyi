import p2pkit.systems.bittorrent.attacks
import p2pkit.systems.streaming.attacks

from .eclipse import Eclipse, EclipseConfig
from .poisoning import IndexPoisoner, Replayer, ValuePoisoner
from .relaying import BlackHole
from .spoofing import Forged
from .sybil import Budgeted, Sybil, SybilConfig

__all__ = [
    "BlackHole", "Budgeted", "Eclipse", "EclipseConfig", "Forged", "IndexPoisoner",
    "Replayer", "Sybil", "SybilConfig", "ValuePoisoner",
]  # fmt: skip

# At run time these are old names, see `_aliases`.
FalseSeeder = p2pkit.systems.bittorrent.attacks.FalseSeeder
Polluter = p2pkit.systems.bittorrent.attacks.Polluter
RequestFlooder = p2pkit.systems.bittorrent.attacks.RequestFlooder
StreamPolluter = p2pkit.systems.streaming.attacks.StreamPolluter
