# SPDX-License-Identifier: GPL-2.0-only
"""Scapy's sniffing options, many of which it ignores on a socket that it is given."""

from collections.abc import Iterable

from scapy.arch.common import compile_filter
from scapy.data import DLT_EN10MB
from scapy.error import Scapy_Exception

from p2pkit.core import CaptureError, validate
from p2pkit.observe.capture import ring

SUPPORTED = (
    "count", "filter", "lfilter", "prn", "quiet", "session", "started_callback",
    "stop_filter", "store",
)  # fmt: skip

ADVICE = {
    "iface": "leave it out, since the cluster decides the interface",
    "offline": "read a file with Packets.open(path)",
    "timeout": "call cluster.sniff(timeout=1), or join(1) on the sniffer",
}


def require_supported(names: Iterable[str]) -> None:
    """Raise `CaptureError` for an option that a cluster's sniffer cannot apply."""
    for name in names:
        if name not in SUPPORTED:
            advice = ADVICE.get(name, f"its options are {', '.join(SUPPORTED)}")
            reason = f"a cluster's sniffer does not take {name}=: {advice}"
            raise CaptureError(reason)


def compile_bpf(expression: str) -> ring.Program:
    """Compile a filter with libpcap; raise `CaptureError` if that is impossible."""
    wanted = 'filter is a string such as "udp" (pass a function as lfilter)'
    validate(isinstance(expression, str), wanted, expression, CaptureError)
    try:
        compiled = compile_filter(expression, linktype=DLT_EN10MB)
    except (ImportError, Scapy_Exception) as error:
        remedy = "install libpcap" if isinstance(error, ImportError) else "correct it"
        reason = (
            f"cannot apply filter={expression!r} ({error}): {remedy}, or pass a "
            "function, such as lfilter=lambda packet: UDP in packet"
        )
        raise CaptureError(reason) from error
    steps = compiled.bf_insns[: compiled.bf_len]
    # Scapy declares the constant as signed, and the kernel as unsigned.
    return tuple((step.code, step.jt, step.jf, step.k % 2**32) for step in steps)
