"""Bitcoin's signatures on the curve secp256k1, and SipHash; libraries load on use."""

from importlib import import_module

SECP256K1_ORDER = 0xFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFEBAAEDCE6AF48A03BBFD25E8CD0364141


def ecdsa_public_key(secret: bytes) -> bytes:
    """Return the 33-byte public key of a secret on Bitcoin's curve, secp256k1."""
    from cryptography.hazmat.primitives.asymmetric import ec
    from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

    key = ec.derive_private_key(int.from_bytes(secret), ec.SECP256K1()).public_key()
    return key.public_bytes(Encoding.X962, PublicFormat.CompressedPoint)


def ecdsa_sign(secret: bytes, digest: bytes) -> bytes:
    """Return a deterministic (RFC 6979), low-s ECDSA signature in DER."""
    from cryptography.hazmat.primitives.asymmetric import ec, utils
    from cryptography.hazmat.primitives.hashes import SHA256

    key = ec.derive_private_key(int.from_bytes(secret), ec.SECP256K1())
    scheme = ec.ECDSA(utils.Prehashed(SHA256()), deterministic_signing=True)
    r, s = utils.decode_dss_signature(key.sign(digest, scheme))
    return utils.encode_dss_signature(r, min(s, SECP256K1_ORDER - s))


def ecdsa_verify(public: bytes, signature: bytes, digest: bytes) -> bool:
    """Return whether a signature of a 32-byte digest is valid for a secp256k1 key."""
    from cryptography.exceptions import InvalidSignature
    from cryptography.hazmat.primitives.asymmetric import ec, utils
    from cryptography.hazmat.primitives.hashes import SHA256

    try:
        key = ec.EllipticCurvePublicKey.from_encoded_point(ec.SECP256K1(), public)
        key.verify(signature, digest, ec.ECDSA(utils.Prehashed(SHA256())))
    except InvalidSignature, ValueError:
        return False
    return True


def siphash(key: bytes, data: bytes) -> bytes:
    """Return the 8-byte SipHash-2-4 of `data` under a 16-byte key."""
    return bytes(import_module("siphash24").siphash24(data, key=key).digest())
