"""asyncio's TLS runs over simulated sockets."""

import asyncio
import ssl
from datetime import UTC, datetime

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
)

from tests.aio.asyncio_nodes import virtual


@pytest.fixture
def contexts(tmp_path):
    """A server that is certified as "server", and a client that trusts it."""
    key = Ed25519PrivateKey.generate()
    name = x509.Name.from_rfc4514_string("CN=server")
    certificate = (
        x509.CertificateBuilder(name, name, key.public_key(), serial_number=1)
        .not_valid_before(datetime(2000, 1, 1, tzinfo=UTC))
        .not_valid_after(datetime(2100, 1, 1, tzinfo=UTC))
        .sign(key, None)
        .public_bytes(Encoding.PEM)
    )
    secret = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    (tmp_path / "server.pem").write_bytes(secret + certificate)
    server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server.load_cert_chain(tmp_path / "server.pem")
    client = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    client.load_verify_locations(cadata=certificate.decode())
    return server, client


def test_a_client_reads_only_from_the_server_that_it_named(contexts):
    server, client = contexts

    def greet(_, writer):
        writer.write(b"hello")
        writer.close()

    async def serve(node):
        node.server = await asyncio.start_server(greet, node.host, 443, ssl=server)

    async def read(node, name):
        try:
            reader, writer = await asyncio.open_connection(
                node.peer, 443, ssl=client, server_hostname=name
            )
        except ssl.SSLCertVerificationError as error:
            return error.verify_message
        greeting = await reader.read()
        writer.close()
        return greeting

    with virtual() as cluster:
        cluster[1].run(serve)

        assert cluster[0].run(read, "server") == b"hello"
        assert "Hostname mismatch" in cluster[0].run(read, "another")
