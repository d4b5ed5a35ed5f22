"""The connection's security: TLS 1.3, with a certificate that the room's code pins.

A room makes a new key and a self-signed certificate. The first half of its code is
random, and admits a guest. The second half is a stretched hash of the certificate and
of the first half, so a laptop recognizes the room before it reveals anything.

A laptop keeps a random key in a file. The *token* that it derives from that key and the
certificate proves its right to a seat, and is useless in any other room.
"""

import hashlib
import hmac
import os
import secrets
import ssl
import tempfile
import threading
from datetime import UTC, datetime, timedelta
from functools import lru_cache
from pathlib import Path

from p2pkit.core import ClusterError, brief
from p2pkit.core.errors import os_errors_as

ALPHABET = "0123456789ABCDEFGHJKMNPQRSTVWXYZ"  # Crockford's base 32
HALF_CHARS = 6
"""The length of each half of a code, which thus has 30 bits."""

ITERATIONS = 200_000
"""Of PBKDF2. To forge a certificate for a known code takes 2**30 such hashes."""

KEY_BYTES = 32
_GROUP_CHARS = 4
_LOOKALIKES = str.maketrans("OIL", "011")
_hashing = threading.Lock()


def server_context() -> tuple[ssl.SSLContext, str]:
    """Return the TLS settings of a new room, and its code."""
    from cryptography import x509
    from cryptography.hazmat.primitives import hashes, serialization
    from cryptography.hazmat.primitives.asymmetric import ec

    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name.from_rfc4514_string("CN=p2pkit room")
    now = datetime.now(UTC)
    certificate = x509.CertificateBuilder(
        issuer_name=name,
        subject_name=name,
        public_key=key.public_key(),
        serial_number=x509.random_serial_number(),
        not_valid_before=now,
        not_valid_after=now + timedelta(days=365),
    ).sign(key, hashes.SHA256())
    pem = serialization.Encoding.PEM
    key_format = serialization.PrivateFormat.PKCS8
    private = key.private_bytes(pem, key_format, serialization.NoEncryption())
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.num_tickets = 0
    with tempfile.TemporaryDirectory() as folder:  # `ssl` reads keys only from files
        path = Path(folder, "room.pem")
        path.write_bytes(private + certificate.public_bytes(pem))
        context.load_cert_chain(path)
    secret = "".join(secrets.choice(ALPHABET) for _ in range(HALF_CHARS))
    return context, _code(secret, certificate.public_bytes(serialization.Encoding.DER))


def client_context() -> ssl.SSLContext:
    """Return a guest's TLS settings; it must then check `is_certificate_of`."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context


def is_certificate_of(code: str, certificate: bytes) -> bool:
    """Return whether this is the certificate of the room that has this code."""
    # Guests of one process share the slow hash: a room waits only so long for a hello.
    with _hashing:
        return hmac.compare_digest(code, _code(code[:HALF_CHARS], certificate))


@lru_cache(maxsize=8)
def _code(secret: str, certificate: bytes) -> str:
    digest = hashlib.pbkdf2_hmac("sha256", certificate, secret.encode(), ITERATIONS)
    return secret + "".join(ALPHABET[byte % 32] for byte in digest[:HALF_CHARS])


def format_code(code: str) -> str:
    """Return a code in groups, as the projector shows it."""
    starts = range(0, len(code), _GROUP_CHARS)
    return "-".join(code[start : start + _GROUP_CHARS] for start in starts)


def parse_code(text: object) -> str:
    """Return a code as it was meant, whatever its case, spaces and dashes."""
    chars = filter(str.isalnum, str(text).upper().translate(_LOOKALIKES))
    code = "".join(chars)
    if len(code) != 2 * HALF_CHARS or not set(code) <= set(ALPHABET):
        reason = (
            f"{brief(text)} is not a room's code: copy its {2 * HALF_CHARS} letters "
            "and digits from the projector"
        )
        raise ClusterError(reason)
    return code


def token_for(certificate: bytes) -> bytes:
    """Return what identifies this laptop in the room that has this certificate."""
    return hmac.digest(_laptop_key(), certificate, "sha256")


def _laptop_key() -> bytes:
    path = Path.home() / ".p2pkit" / "room_key"
    with os_errors_as(ClusterError, f"cannot keep the key to your seat in {path}"):
        path.parent.mkdir(mode=0o700, exist_ok=True)
        flags = os.O_WRONLY | os.O_CREAT | os.O_APPEND | getattr(os, "O_BINARY", 0)
        # If two kernels make the file at once, both append, and read the first key.
        if not path.exists() or path.stat().st_size < KEY_BYTES:
            with open(os.open(path, flags, 0o600), "ab") as file:
                file.write(secrets.token_bytes(KEY_BYTES))
        return path.read_bytes()[:KEY_BYTES]
