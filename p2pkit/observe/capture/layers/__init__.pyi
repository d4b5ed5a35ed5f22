# SPDX-License-Identifier: GPL-2.0-only
from .binding import Binding, Layers, bind, layers_of, register
from .gnutella import (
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
from .kit import Frame, KitMessage
from .krpc import (
    KRPC,
    CompactNode,
    CompactNode6,
    CompactPeer,
    CompactPeer6,
    KRPCArguments,
    KRPCReturn,
)
from .memberlist import (
    Memberlist,
    MemberlistAckResp,
    MemberlistAlive,
    MemberlistCompound,
    MemberlistDead,
    MemberlistPing,
    MemberlistPushPull,
    MemberlistSuspect,
)
from .napster import Napster
from .ring_socket import RingSocket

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
]  # fmt: skip
