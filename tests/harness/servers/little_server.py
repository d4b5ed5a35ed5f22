"""A server for tests of external nodes; it binds the wildcard address.

Each TCP connection carries one line: ``get``, ``set VALUE``, ``heard``, ``exit``, or a
host and one of these, which it forwards from an unbound socket. The value is stored in
a file. It counts the UDP datagrams that arrive.
"""

import os
import signal
import socket
import sys
from contextlib import suppress
from pathlib import Path
from threading import Thread

PORT = 7000
VALUE = Path("value")
received = []


def ask(host: str, line: str, timeout_s: float = 20.0) -> str:
    with socket.create_connection((host, PORT), timeout_s) as peer:
        peer.sendall(f"{line}\n".encode())
        return peer.makefile().read()


def answer(line: str) -> str:
    match line.split():
        case ["get"]:
            return VALUE.read_text() if VALUE.exists() else "0"
        case ["set", value]:
            VALUE.with_suffix(".new").write_text(value)
            VALUE.with_suffix(".new").replace(VALUE)
        case ["heard"]:
            return str(len(received))
        case ["pid"]:
            return str(os.getpid())
        case ["exit"]:
            os.write(1, b"giving up\n")
            os._exit(3)
        case [host, *rest]:
            return ask(host, " ".join(rest))
    return ""


def serve(client: socket.socket) -> None:
    with client, suppress(OSError):
        client.sendall(answer(client.makefile().readline()).encode())


def count(datagrams: socket.socket) -> None:
    while True:
        received.append(datagrams.recv(100))


def on_sigterm(*_: object) -> None:
    ask(sys.argv[1], "set goodbye")
    os._exit(0)


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, on_sigterm)
    datagrams = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    listener = socket.create_server(("", PORT))
    datagrams.bind(("", PORT))
    Thread(target=count, args=[datagrams]).start()
    while True:
        Thread(target=serve, args=[listener.accept()[0]]).start()
