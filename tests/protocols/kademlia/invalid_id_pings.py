"""Ping libtorrent from several hosts with a node id that is invalid for each.

Run this as a subprocess: it enters a private network in which every address is local.
Prints, as JSON, the hosts that got a response; the others got an error.
"""

import json
import socket
import subprocess
import sys
from contextlib import suppress

from bencode2 import bdecode, bencode

from p2pkit.cluster.processes.private import enter_private_network
from tests.protocols.kademlia.krpc_client import OWN_ID
from tests.support.libtorrent_client import Client

PORT = 6881
TRIES, TRY_S = 40, 0.25  # the socket opens before the DHT starts
IP_FREEBIND, IPV6_FREEBIND = 15, 78  # <linux/in.h>, <linux/in6.h>


def answer_to(host: str) -> bytes:
    """Return the type of libtorrent's answer to a ping: response or error."""
    on_ipv6 = ":" in host
    family = socket.AF_INET6 if on_ipv6 else socket.AF_INET
    with socket.socket(family, socket.SOCK_DGRAM) as asker:
        if on_ipv6:
            asker.setsockopt(socket.IPPROTO_IPV6, IPV6_FREEBIND, 1)
        else:
            asker.setsockopt(socket.IPPROTO_IP, IP_FREEBIND, 1)
        asker.bind((host, 0))
        asker.settimeout(TRY_S)
        ping = {b"a": {b"id": OWN_ID}, b"q": b"ping", b"t": b"aa", b"y": b"q"}
        for _ in range(TRIES):
            asker.sendto(bencode(ping), ("::1" if on_ipv6 else "127.0.0.1", PORT))
            with suppress(TimeoutError):
                while (kind := bdecode(asker.recv(2048))[b"y"]) == b"q":
                    pass  # it may ping back before it answers
                return bytes(kind)
    raise TimeoutError(host)


def main() -> None:
    """Ping from each host given on the command line."""
    enter_private_network()
    for version in ("-4", "-6"):
        command = ["ip", version, "route", "add", "local", "default", "dev", "lo"]
        subprocess.run(command, check=True)
    listen = f"127.0.0.1:{PORT},[::1]:{PORT}"
    with Client(listen_interfaces=listen, dht_enforce_node_id=True):
        sys.stdout.write(json.dumps([h for h in sys.argv[1:] if answer_to(h) == b"r"]))


if __name__ == "__main__":
    main()
