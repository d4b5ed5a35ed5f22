# SPDX-License-Identifier: GPL-2.0-only
"""Scapy integration: protocol layers, a packet ring socket, and packet crafting.

This folder is GPL-2.0-only, because scapy is and subclasses of its `Packet` derive from
it; see ``LICENSE.md`` beside this file. Other packages import it only on demand.
"""

import lazy_loader

__getattr__, __dir__, __all__ = lazy_loader.attach_stub(__name__, __file__)
