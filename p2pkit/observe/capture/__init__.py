"""Packet capture: kernel ring buffers, taps in the nodes, and packet accounting.

`Packets` is the entry point. It loads on first use, because host processes import this
package only for its tap. The scapy dissectors are in ``layers/``.
"""

from typing import TYPE_CHECKING

import lazy_loader

if TYPE_CHECKING:
    from p2pkit.observe.capture.balance import Balance
    from p2pkit.observe.capture.packets import Packets

__all__ = ["Balance", "Packets"]

__getattr__, __dir__, _ = lazy_loader.attach(
    __name__, submod_attrs={"balance": ["Balance"], "packets": ["Packets"]}
)
