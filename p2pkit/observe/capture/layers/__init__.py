# SPDX-License-Identifier: GPL-2.0-only
"""Scapy integration: protocol layers, a packet ring socket, and packet crafting.

This folder is GPL-2.0-only, because scapy is and subclasses of its `Packet` derive from
it; see ``LICENSE.md`` beside this file. Other packages import it only on demand.
"""

from typing import TYPE_CHECKING

import lazy_loader

if TYPE_CHECKING:
    from p2pkit.observe.capture.layers.binding import (
        Binding,
        Layers,
        bind,
        layers_of,
        register,
    )
    from p2pkit.observe.capture.layers.gnutella import (
        Gnutella,
        GnutellaBye,
        GnutellaPing,
        GnutellaPong,
        GnutellaPush,
        GnutellaQuery,
        GnutellaQueryHit,
        GnutellaResult,
        GnutellaText,
    )
    from p2pkit.observe.capture.layers.kit import Frame, KitMessage
    from p2pkit.observe.capture.layers.krpc import (
        KRPC,
        CompactNode,
        CompactNode6,
        CompactPeer,
        CompactPeer6,
        KRPCArguments,
        KRPCReturn,
    )
    from p2pkit.observe.capture.layers.memberlist import (
        Memberlist,
        MemberlistAckResp,
        MemberlistAlive,
        MemberlistCompound,
        MemberlistDead,
        MemberlistPing,
        MemberlistPushPull,
        MemberlistSuspect,
    )
    from p2pkit.observe.capture.layers.napster import Napster
    from p2pkit.observe.capture.layers.ring_socket import RingSocket

__all__ = [
    "KRPC",
    "Binding",
    "CompactNode",
    "CompactNode6",
    "CompactPeer",
    "CompactPeer6",
    "Frame",
    "Gnutella",
    "GnutellaBye",
    "GnutellaPing",
    "GnutellaPong",
    "GnutellaPush",
    "GnutellaQuery",
    "GnutellaQueryHit",
    "GnutellaResult",
    "GnutellaText",
    "KRPCArguments",
    "KRPCReturn",
    "KitMessage",
    "Layers",
    "Memberlist",
    "MemberlistAckResp",
    "MemberlistAlive",
    "MemberlistCompound",
    "MemberlistDead",
    "MemberlistPing",
    "MemberlistPushPull",
    "MemberlistSuspect",
    "Napster",
    "RingSocket",
    "bind",
    "layers_of",
    "register",
]

__getattr__, __dir__, _ = lazy_loader.attach(
    __name__,
    submod_attrs={
        "binding": ["Binding", "Layers", "bind", "layers_of", "register"],
        "gnutella": [
            "Gnutella",
            "GnutellaBye",
            "GnutellaPing",
            "GnutellaPong",
            "GnutellaPush",
            "GnutellaQuery",
            "GnutellaQueryHit",
            "GnutellaResult",
            "GnutellaText",
        ],
        "kit": ["Frame", "KitMessage"],
        "krpc": [
            "KRPC",
            "CompactNode",
            "CompactNode6",
            "CompactPeer",
            "CompactPeer6",
            "KRPCArguments",
            "KRPCReturn",
        ],
        "memberlist": [
            "Memberlist",
            "MemberlistAckResp",
            "MemberlistAlive",
            "MemberlistCompound",
            "MemberlistDead",
            "MemberlistPing",
            "MemberlistPushPull",
            "MemberlistSuspect",
        ],
        "napster": ["Napster"],
        "ring_socket": ["RingSocket"],
    },
)
