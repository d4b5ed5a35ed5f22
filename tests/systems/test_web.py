"""A node's HTTP server, tested with the standard library's client."""

import asyncio
from contextlib import closing, suppress
from http.client import HTTPConnection, IncompleteRead

import pytest

from p2pkit.core import RequestTimeout
from p2pkit.protocols.http import HttpCodec, HttpFraming, Request, Response
from p2pkit.systems.web import StreamedResponse, serving

pytestmark = pytest.mark.sockets


DIGITS = b"0123456789"


async def answer(request):
    async def read(start, end):
        yield b""
        yield DIGITS[start : end or None]
        if request.path == "/broken":
            raise RequestTimeout("the peer is gone")

    if request.path == "/late":
        raise RequestTimeout("nobody has it")
    sizes = {"/sized": 10, "/chunked": None, "/broken": None}
    if request.path == "/whole":
        return Response(200, DIGITS)
    return StreamedResponse(read, sizes[request.path])


def served(client):
    def talk(address):
        with closing(HTTPConnection(*address, timeout=30)) as connection:
            return client(connection)

    async def main():
        async with serving(("127.0.0.1", 0), answer) as address:
            return await asyncio.to_thread(talk, address)

    return asyncio.run(main())


def ask(connection, path, method="GET", **headers):
    connection.request(method, path, headers=headers)
    with connection.getresponse() as response:
        return response.status, response.read(), response.getheader("Content-Range")


@pytest.mark.parametrize("path", ["/whole", "/sized"])
def test_one_connection_serves_get_head_and_range_requests(path):
    def client(http):
        assert ask(http, path) == (200, DIGITS, None)
        first = http.sock
        assert ask(http, path, "HEAD") == (200, b"", None)
        assert ask(http, path, Range="bytes=2-4") == (206, b"234", "bytes 2-4/10")
        assert ask(http, path, Range="bytes=10-") == (416, b"", "bytes */10")
        assert ask(http, "/chunked", Range="bytes=2-4") == (200, DIGITS, None)
        assert ask(http, "/late") == (504, b"nobody has it\n", None)
        assert ask(http, path, "POST")[0] == 405
        assert http.sock is first

    served(client)


def test_interrupted_body_is_detected_as_incomplete():
    with pytest.raises(IncompleteRead):
        served(lambda http: ask(http, "/broken"))


def test_malformed_request_closes_only_its_own_connection():
    def client(http):
        http.send(b"\x00\xff nonsense\r\n\r\n")
        assert http.sock.recv(100) == b""
        http.close()
        return ask(http, "/whole")[0]

    assert served(client) == 200


def test_handler_exception_propagates_to_the_server_owner():
    def client(http):
        with suppress(ConnectionError):
            ask(http, "/unknown")

    with pytest.raises(KeyError, match="unknown"):
        served(client)


def test_messages_round_trip_when_received_byte_by_byte():
    sent = [Request("POST", "/a", b"\r\n\r\n", (("Host", "b:1"),)), Response(404)]
    codec, framing, buffer, found = HttpCodec(), HttpFraming(), bytearray(), []

    for byte in b"".join(map(codec.encode, sent)):
        buffer.append(byte)
        found += map(codec.decode, framing.split(buffer))

    assert found == sent
