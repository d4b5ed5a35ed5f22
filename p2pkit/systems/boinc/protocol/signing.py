"""Code signing: the volunteer has to trust the project, too.

What it shows: a client pins the first key that a project sends, and runs only programs
signed with it. An attacker who compromises a mirror later cannot run code. The protocol
requires 1,024-bit RSA over MD5. Both are too weak today: a format deployed on a million
machines outlives its cryptography. RSA is implemented here because keys must be derived
from the run's seed, which no library supports.

Source: RFC 8017, section 9.2, without the DigestInfo. Read next: ``files.py``.
"""

from functools import lru_cache
from hashlib import sha512
from itertools import count
from math import factorial, gcd
from textwrap import wrap

from p2pkit.systems.boinc.protocol.wire import checksum

KEY_BYTES = 128
EXPONENT = 65537
_SMALL_FACTORS = factorial(2000)


class SigningKey:
    """An RSA key pair, derived deterministically from a secret.

    Examples
    --------
    >>> key = SigningKey(b"secret")
    >>> signature = key.sign(b"program")
    >>> [verify(key.public, signature, data) for data in (b"program", b"progrom")]
    [True, False]
    """

    def __init__(self, secret: bytes) -> None:
        p = _random_prime(secret + b"p")
        q = _random_prime(secret + b"q")
        self._modulus = p * q
        self._private = pow(EXPONENT, -1, (p - 1) * (q - 1))
        self.public = f"{8 * KEY_BYTES}\n{_to_text(p * q, EXPONENT)}"

    def sign(self, data: bytes) -> str:
        return _to_text(pow(_pad_digest(data), self._private, self._modulus))


def verify(public: str, signature: str, data: bytes) -> bool:
    try:
        modulus, exponent = _from_text(public.partition("\n")[2])
        (signed,) = _from_text(signature)
        return pow(signed, exponent, modulus) == _pad_digest(data)
    except ValueError:
        return False


def _pad_digest(data: bytes) -> int:
    digest = b"\x00" + checksum(data).encode()
    return int.from_bytes(b"\x00\x01" + digest.rjust(KEY_BYTES - 2, b"\xff"))


@lru_cache(maxsize=64)
def _random_prime(secret: bytes) -> int:
    """Return a 512-bit prime; Fermat's test suffices for non-adversarial input."""
    start = int.from_bytes(sha512(secret).digest()) | 0b11 << 510 | 1
    return next(
        n
        for n in count(start, 2)
        if gcd(n, _SMALL_FACTORS) == 1
        and n % EXPONENT != 1
        and all(pow(base, n - 1, n) == 1 for base in (2, 3, 5, 7))
    )


def _to_text(*numbers: int) -> str:
    digits = "".join(number.to_bytes(KEY_BYTES).hex() for number in numbers)
    return "\n".join([*wrap(digits, 64), ".\n"])


def _from_text(text: str) -> list[int]:
    data = bytes.fromhex(text.partition(".")[0])
    starts = range(0, len(data), KEY_BYTES)
    return [int.from_bytes(data[start : start + KEY_BYTES]) for start in starts]
