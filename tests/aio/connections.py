"""Coroutines that open connections between nodes and exchange data."""

import asyncio
import select
import socket
from hashlib import sha256
from random import Random
from typing import Any


async def echo(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    try:
        while data := await reader.read(50_000):
            writer.write(data)
            await writer.drain()
        writer.write(b"end")
    finally:
        writer.close()


async def serve(node: Any, port: int = 7000) -> int:
    node.server = await asyncio.start_server(echo, node.host, port)
    return int(node.server.sockets[0].getsockname()[1])


async def exchange(node: Any, size: int, port: int = 7000) -> bool:
    data = Random(size).randbytes(size)
    reader, writer = await asyncio.open_connection(node.peer, port)
    for at in range(0, size, 7001):
        writer.write(data[at : at + 7001])
        await asyncio.sleep(0.001)
    writer.write_eof()
    answer = await reader.read()
    writer.close()
    await writer.wait_closed()
    return sha256(answer).digest() == sha256(data + b"end").digest()


async def connected(node: Any) -> tuple[socket.socket, socket.socket]:
    loop, near = asyncio.get_running_loop(), socket.socket()
    near.setblocking(False)
    with socket.create_server((node.host, 0)) as listener:
        listener.setblocking(False)
        await loop.sock_connect(near, listener.getsockname())
        return near, (await loop.sock_accept(listener))[0]


async def wait_for_event(sock: socket.socket, event: int) -> None:
    poll = select.poll()
    poll.register(sock, event)
    while not poll.poll(0):  # noqa: ASYNC110
        await asyncio.sleep(0.001)
