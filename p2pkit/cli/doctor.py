"""`p2pkit doctor`: check which features work on this machine and suggest fixes."""

import json
import os
import platform
import shutil
import socket
import sys
from collections.abc import Callable
from importlib import metadata
from importlib.util import find_spec
from typing import NamedTuple

from p2pkit.addons import PROBES
from p2pkit.cli.guard import loaded, say
from p2pkit.core.libraries import install_line, installer, python_command

STATE_LABELS = {"ok": "[green]yes", "limited": "[yellow]limited", "missing": "[red]no"}


class Finding(NamedTuple):
    """The result of one check.

    `state` is ``ok``, ``limited`` (works with restrictions) or ``missing``; `advice` is
    empty if no action is needed.
    """

    name: str
    state: str
    found: str
    advice: str = ""


def python() -> ProbeResult:
    """Report the version of Python."""
    return "ok", f"{sys.version.split()[0]} on {sys.platform}", ""


def addresses() -> ProbeResult:
    """Check whether each node can bind a separate loopback address."""
    try:
        _bind("127.0.0.1")
    except OSError as error:
        return "missing", str(error), "Loopback sockets are needed for everything."
    try:
        _bind("127.77.1.2")
    except OSError:
        return "limited", "127.0.0.1 alone", 'Clusters here need addresses="shared".'
    return "ok", "any address of 127.0.0.0/8", ""


def receive_buffer() -> ProbeResult:
    """Check how many bytes of a datagram socket's receive buffer are granted."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, WANTED_BUFFER_BYTES)
        granted = probe.getsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF)
    if sys.platform == "linux":
        granted //= 2  # Linux reports twice what it grants, for its own bookkeeping
    if granted >= WANTED_BUFFER_BYTES:
        return "ok", f"{granted:,} bytes", ""
    advice = "Bursts may be lost."
    if platform.system() == "Linux":
        advice += " As root: sysctl -w net.core.rmem_max=4194304"
    return "limited", f"{granted:,} of {WANTED_BUFFER_BYTES:,} bytes", advice


def open_files() -> ProbeResult:
    """Check how many files and sockets one process may have open."""
    try:
        import resource
    except ModuleNotFoundError:
        return "ok", "no limit is kept on this system", ""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    reach = hard if hard != resource.RLIM_INFINITY else 1 << 30
    limits = f"{soft:,}, may be raised to {'any' if reach == 1 << 30 else f'{hard:,}'}"
    if reach < WANTED_FILES:
        advice = "Use more processes for big clusters, or raise it: ulimit -n 4096"
        return "limited", limits, advice
    return "ok", limits, ""


def private_network() -> ProbeResult:
    """Check whether a cluster can create a network namespace without root.

    A child process enters one, configures it, and opens the required sockets.
    """
    from p2pkit.cluster.processes.private import why_no_private_network

    if platform.system() != "Linux":
        return "limited", "only Linux has them", "Clusters use the host's loopback."
    refused = why_no_private_network()
    if refused is None:
        return "ok", "set up and used: packet and raw sockets, MTU, offload", ""
    why = os.strerror(refused.number)
    return "limited", f"refused at the step {refused.step!r}: {why}", refused.advice


def routers() -> ProbeResult:
    """Check whether NATs can be built on real sockets, by building one."""
    from p2pkit.cluster.processes.namespaces import why_no_routers

    if advice := why_no_routers():
        return "limited", "NATs in virtual time only", advice
    return "ok", "built a NAT with nftables", ""


def packet_socket() -> ProbeResult:
    """Check whether packets can be captured on the host's loopback interface."""
    from p2pkit.net.node import open_socket

    taps = "Captures use the nodes' own taps."
    if (family := getattr(socket, "AF_PACKET", None)) is None:
        return "limited", "no packet sockets here", taps
    try:
        open_socket(family, socket.SOCK_RAW).close()
    except OSError as error:
        private = ' To sniff real packets, pass network="private".'
        advice = taps + (private if private_network()[0] == "ok" else "")
        return "limited", error.strerror or str(error), advice
    return "ok", "raw packet socket", ""


def browser() -> ProbeResult:
    """Check which browser can show live pages."""
    for name in BROWSERS:
        if path := shutil.which(name):
            return "ok", path, ""
    if sys.platform in ("darwin", "win32"):
        return "ok", "the system's", ""
    return "limited", "none", "Open the printed addresses elsewhere on this machine."


def tshark() -> ProbeResult:
    """Check whether tshark is installed, for dissecting packets."""
    if path := shutil.which("tshark"):
        return "ok", path, ""
    return "limited", "none", "Optional: install the package tshark or wireshark."


def package(name: str, extra: str, purpose: str) -> ProbeResult:
    """Check whether an optional package is installed; if not, name its extra."""
    if find_spec(name) is None:
        if extra == "fast":  # pip skips it silently on some platforms
            purpose += " (optional; not built for every platform and Python)"
        return "missing", "not installed", f"For {purpose}: {install_line(extra)}"
    try:
        return "ok", metadata.version(name), ""
    except metadata.PackageNotFoundError:
        return "ok", "installed", ""


CHECKS: dict[str, Callable[[], tuple[str, str, str]]] = {
    "Python": python,
    "addresses 127.x.y.z": addresses,
    "receive buffer": receive_buffer,
    "open files": open_files,
    "private network": private_network,
    "routers": routers,
    "packet capture": packet_socket,
    "browser": browser,
    "tshark": tshark,
    "JupyterLab": lambda: package("jupyterlab", "student", "the notebooks"),
    "pandas": lambda: package("pandas", "view", "tables"),
    "matplotlib": lambda: package("matplotlib", "view", "plots"),
    "scapy": lambda: package("scapy", "capture", "packets"),
    "uvloop": lambda: package("uvloop", "fast", "a faster event loop"),
}


def run_doctor(*, as_json: bool) -> None:
    """Run all checks and print them; exit with 1 if p2pkit cannot run at all."""
    findings = []
    for name, check in (CHECKS | loaded(PROBES)).items():
        try:
            findings.append(Finding(name, *check()))
        except OSError as error:
            advice = "Check ulimit -a, and that TMPDIR names a writable folder."
            if platform.system() == "Windows":
                advice = "Check that TEMP names a writable folder."
            findings.append(Finding(name, "missing", f"cannot test: {error}", advice))
    if as_json:
        say(json.dumps([finding._asdict() for finding in findings]))
    else:
        _print_table(findings)
    vital = {"Python", "addresses 127.x.y.z"}
    if any(
        finding.name in vital and finding.state == "missing" for finding in findings
    ):
        raise SystemExit(1)


def _print_table(findings: list[Finding]) -> None:
    from rich.console import Console
    from rich.markup import escape
    from rich.table import Table

    table = Table(box=None, pad_edge=False, header_style="bold")
    for column in ("what", "works", "found", "what to do"):
        table.add_column(column, overflow="fold")
    commands = {}
    own = f"{python_command()} -m p2pkit"
    for finding in findings:
        # A table would wrap or cut a command, so that it could not be copied.
        prefix = own if own in finding.advice else installer()
        advice, start, arguments = finding.advice.partition(prefix)
        if start:
            commands[finding.name] = start + arguments
            advice += "see below"
        state = f"{STATE_LABELS[finding.state]}[/]"
        table.add_row(finding.name, state, escape(finding.found), escape(advice))
    Console(file=sys.stdout).print(table)
    for name, command in commands.items():
        say(f"To install {name}:\n  {command}")


# Probes: small experiments that test what this machine supports.
#
# Each returns a state (``ok``, ``limited`` or ``missing``), a finding, and advice. None
# has lasting side effects.

ProbeResult = tuple[str, str, str]

WANTED_BUFFER_BYTES = 1 << 20
"""The receive buffer size that a node requests."""

WANTED_FILES = 4096
"""Open files for a thousand nodes in a process, each with a socket, and a margin."""

BROWSERS = ("chromium", "chromium-browser", "google-chrome", "chrome", "firefox")


def _bind(host: str) -> None:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        probe.bind((host, 0))
