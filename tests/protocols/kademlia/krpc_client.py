"""A minimal KRPC client on a UDP socket, independent of p2pkit's code."""

import hashlib
import itertools
import json
import os
import select
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from bencode2 import bdecode, bencode
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

RESPONSE_TIMEOUT_S = 5.0
READY_TIMEOUT_S = 15.0
OWN_ID = b"abcdefghij0123456789"

Address = tuple[str, int]


class KrpcClient:
    """A KRPC client that sends one query at a time from one socket."""

    def __init__(self, node: Address, host: str = "127.0.0.1") -> None:
        self.node = node
        family = socket.AF_INET6 if ":" in host else socket.AF_INET
        self.socket = socket.socket(family, socket.SOCK_DGRAM)
        self.socket.bind((host, 0))
        self.socket.settimeout(RESPONSE_TIMEOUT_S)
        self.address: Address = self.socket.getsockname()[:2]
        self._tids = itertools.count(1)

    def close(self) -> None:
        self.socket.close()

    def send(self, raw: bytes) -> None:
        self.socket.sendto(raw, self.node)

    def receive(self) -> dict[bytes, Any]:
        """Return the next response, skipping queries that the node sends to us."""
        while True:
            raw, sender = self.socket.recvfrom(65_536)
            assert sender[:2] == self.node
            message = bdecode(raw)
            if message[b"y"] != b"q":
                return message

    def query(self, method: bytes, arguments: Any, **top: Any) -> dict[bytes, Any]:
        """Send one query and return the full response, checking its transaction id."""
        tid = top.pop("tid", b"%04d" % next(self._tids))
        whole = {b"t": tid, b"y": b"q", b"q": method, b"a": arguments}
        self.send(bencode(whole | {name.encode(): one for name, one in top.items()}))
        answer = self.receive()
        assert answer[b"t"] == tid
        return answer

    def ask(self, method: bytes, **arguments: Any) -> dict[bytes, Any]:
        """Send a query with our node id and return the response's values."""
        answer = self.query(method, self.arguments(**arguments))
        assert answer[b"y"] == b"r", answer
        return answer[b"r"]

    def refused(self, method: bytes, **arguments: Any) -> int:
        """Send a query that must fail, and return the error code."""
        answer = self.query(method, self.arguments(**arguments))
        return error_code(answer)

    def arguments(self, **arguments: Any) -> dict[bytes, Any]:
        named = {name.encode(): one for name, one in arguments.items()}
        return {b"id": OWN_ID} | named

    def answers_to(self, raw: bytes) -> list[dict[bytes, Any]]:
        """Send raw bytes, then a ping; return the responses that precede the pong."""
        self.send(raw)
        tid = b"ping" + os.urandom(4)
        self.send(
            bencode({b"a": {b"id": OWN_ID}, b"q": b"ping", b"t": tid, b"y": b"q"})
        )
        answers = []
        while (answer := self.receive())[b"t"] != tid:
            answers.append(answer)
        return answers


def error_code(answer: dict[bytes, Any]) -> int:
    """Return the code of an error response, checking its format against BEP 5."""
    assert answer[b"y"] == b"e", answer
    assert set(answer) - {b"v", b"ip"} == {b"e", b"t", b"y"}
    code, text = answer[b"e"]
    assert isinstance(text, bytes)
    return int(code)


class Signer:
    """A key pair that signs mutable items as specified in BEP 44."""

    def __init__(self, salt: bytes = b"") -> None:
        self.secret, self.salt = Ed25519PrivateKey.generate(), salt
        self.public = self.secret.public_key().public_bytes_raw()
        self.target = hashlib.sha1(self.public + salt).digest()

    def signed(self, value: Any, seq: int) -> dict[str, Any]:
        """Return the arguments of a put."""
        salt = b"4:salt" + bencode(self.salt) if self.salt else b""
        covered = salt + b"3:seqi%de1:v" % seq + bencode(value)
        fields = {"k": self.public, "seq": seq, "v": value}
        fields["sig"] = self.secret.sign(covered)
        return fields | ({"salt": self.salt} if self.salt else {})


@contextmanager
def node_process(
    *options: str,
) -> Iterator[tuple[subprocess.Popen[str], dict[str, Any]]]:
    """Run ``p2pkit node kademlia``; yield the process and its ready event."""
    main = "from p2pkit.cli import main; main()"
    command = [sys.executable, "-c", main, "node", "kademlia", *options]
    process = subprocess.Popen(
        command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
    )
    assert process.stdout is not None
    assert process.stderr is not None
    try:
        came, _, _ = select.select([process.stdout], [], [], READY_TIMEOUT_S)
        first = process.stdout.readline() if came else ""
        assert first, (
            f"not ready after {READY_TIMEOUT_S} s: {_kill_and_read_stderr(process)}"
        )
        yield process, json.loads(first)
    finally:
        if process.poll() is None:
            process.send_signal(signal.SIGTERM)
        try:
            process.communicate(timeout=10)
        except subprocess.TimeoutExpired:
            process.kill()
            process.communicate()


def _kill_and_read_stderr(process: subprocess.Popen[str]) -> str:
    process.kill()
    return process.communicate()[1]


def address_of(ready: dict[str, Any]) -> Address:
    """Return the listen address from a node's ready event."""
    host, _, port = ready["listen"].rpartition(":")
    return host, int(port)
