"""Published Bitcoin test vectors, and malformed input."""

import hashlib

import pytest
from hypothesis import given
from hypothesis import strategies as st

from p2pkit.core import LocalProtocolError
from p2pkit.systems.bitcoin.protocol import (
    COIN,
    Bitcoin,
    Output,
    Transaction,
    merkle,
    ripemd,
    script,
    work,
)
from p2pkit.systems.bitcoin.protocol import messages as m
from p2pkit.systems.bitcoin.protocol.block import genesis
from p2pkit.systems.bitcoin.protocol.crypto import siphash
from p2pkit.systems.bitcoin.protocol.encoding import Reader, to_hex
from p2pkit.systems.bitcoin.protocol.rules import subsidy
from p2pkit.systems.bitcoin.protocol.wallet import Wallet, locking_script
from p2pkit.systems.bitcoin.protocol.wire import MESSAGE_TYPES

# BIP 143, "Native P2WPKH": the first input is legacy, the second is SegWit.
SIGNED = bytes.fromhex(
    "01000000000102fff7f7881a8099afa6940d42d1e7f6362bec38171ea3edf433541db4e4ad969f0000"
    "0000494830450221008b9d1dc26ba6a9cb62127b02742fa9d754cd3bebf337f7a55d114c8e5cdd30be"
    "022040529b194ba3f9281a99f2b1c0a19c0489bc22ede944ccf4ecbab4cc618ef3ed01eeffffffef51"
    "e1b804cc89d182d279655c3aa89e815b1b309fe287d9b2b55d57b90ec68a0100000000ffffffff0220"
    "2cb206000000001976a9148280b37df378db99f66f85c95a783a76ac7a6d5988ac9093510d00000000"
    "1976a9143bde42dbee7e4dbe6a21b2d50ce2f0167faa815988ac000247304402203609e17b84f6a7d3"
    "0c80bfa610b5b4542f32a8a0d5447a12fb1366d7f01cc44a0220573a954c4518331561406f90300e8f"
    "3358f51928d43c212a8caed02de67eebee0121025476c2e83188368da1ff3e292e7acafcdb3566bb0a"
    "d253f62fc70f07aeee635711000000"
)
TO_KEY = "2103c9f4836b9a4f77fc0d81f7bcb01b7f1b35916864b9476c241ce9fc198bd25432ac"
TO_WITNESS = "00141d0f172a0ecb48aee1be1f2687d2963ae33f71a1"


def test_genesis_block_hash_matches_mainnet():
    main = genesis(1231006505, 0x1D00FFFF, 2083236893).header

    assert (
        main.name == "000000000019d6689c085ae165831e934ff763ae46a2a6c172b3f1b60a8ce26f"
    )
    assert work.is_proven(main)


def test_changing_any_digit_of_the_first_blocks_bits_voids_its_proof():
    digits = "1d00ffff"
    changed = {
        int(digits[:place] + digit + digits[place + 1 :], 16)
        for place in range(8)
        for digit in "0123456789abcdef"
    }
    proven = {
        bits
        for bits in changed
        if work.is_proven(genesis(1231006505, bits, 2083236893).header)
    }

    assert proven == {0x1D00FFFF}


@pytest.mark.parametrize(
    "bits", [0x2D00FFFF, 0x20FFFFFF, 0x20000000], ids=["overflow", "negative", "zero"]
)
def test_bits_that_encode_no_target_cannot_be_mined(bits):
    headers = [genesis(1231006505, bits, nonce).header for nonce in range(20)]

    assert not any(map(work.is_proven, headers))
    with pytest.raises(ValueError, match=f"no hash can meet bits={bits:#x}"):
        work.solve(headers[0])


def test_the_merkle_root_of_block_100_000_reproduces():
    txids = [
        "8c14f0db3df150123e6f3dbbf30f8b955a8249b62ac1d1ff16284aefa3d06d87",
        "fff2525b8931402dd09222c50775608f75787bd2b87e56995a7bdd30f79702c4",
        "6359f0868171b1d194cbee1af2f16ea598ae8fad666d9b012c8ed2b79a236ec4",
        "e9a66845e05d5abc0ad04ec80f774a7e585c6e8db975962d069a522137b80c1d",
    ]

    root = to_hex(merkle.root([bytes.fromhex(one)[::-1] for one in txids]))

    assert root == "f3e94742aca4b5ef85488dc37c06c3282295ffec960994b2c0d5ac2a25a95766"


def test_bip_143_signatures_verify_and_segwit_covers_the_amount():
    tx = Transaction.read(Reader(SIGNED))

    def unlocks(index, value, lock):
        spent = Output(value, bytes.fromhex(lock))
        return script.can_unlock(tx, index, spent, fork_id=False)

    assert tx.pack() == SIGNED
    assert unlocks(0, 625_000_000, TO_KEY)
    assert unlocks(1, 6 * COIN, TO_WITNESS)
    assert not unlocks(1, 7 * COIN, TO_WITNESS)


def test_siphash_matches_published_vector():
    assert to_hex(siphash(bytes(range(16)), bytes(range(15)))) == "a129ca6149be45e5"


def test_all_subsidies_add_up_to_just_under_21_million():
    eras = (subsidy(era * 210_000, 210_000) for era in range(70))

    assert 210_000 * sum(eras) == 2_099_999_997_690_000


@pytest.mark.parametrize(
    ("address", "lock"),
    [
        (
            "mrCDrCybB6J1vRfbwM5hemdJz73FwDBC8r",
            "76a914751e76e8199196d454941c45d1b3a323f1433bd688ac",
        ),
        (
            "2MzQwSSnBHWHqSAqtTVQ6v47XtaisrJa1Vc",
            "a9144e9f39ca4688ff102128ea4ccda34105324305b087",
        ),
        (
            "bcrt1qw508d6qejxtdg4y5r3zarvary0c5xw7kygt080",
            "0014751e76e8199196d454941c45d1b3a323f1433bd6",
        ),
        (
            "bcrt1p0xlxvlhemja6c4dqv22uapctqupfhlxm9h8z3k2e72q4k9hcz7vqc8gma6",
            "512079be667ef9dcbbac55a06295ce870b07029bfcdb2dce28d959f2815b16f81798",
        ),
    ],
)
def test_address_decodes_to_its_script_and_typos_are_rejected(address, lock):
    assert locking_script(f" {address}\r\n").hex() == lock
    for at, letter in enumerate(address):
        with pytest.raises(LocalProtocolError, match="not an address"):
            locking_script(address[:at] + "zq"[letter == "z"] + address[at + 1 :])


@given(st.sampled_from([*MESSAGE_TYPES, b"tx", b"version"]), st.binary(max_size=200))
def test_any_body_is_malformed_or_round_trips(command, body):
    codec = Bitcoin.codec

    decoded = codec.decode(codec.encode(m.Unknown(command, body)))

    assert (
        isinstance(decoded, m.Malformed)
        or codec.decode(codec.encode(decoded)) == decoded
    )


@pytest.mark.parametrize(
    ("data", "digest"),
    [
        (b"", "9c1185a5c5e9fc54612808977ee8f548b2258d31"),
        (b"message digest", "5d0689ef49d2fae572b881b123a85ffa21595f36"),
        (b"1234567890" * 8, "9b752e45573d4b39f4dbd3323cab82bf63326bfb"),
    ],
)
def test_ripemd160_needs_no_openssl(monkeypatch, data, digest):
    def unsupported(*_):
        raise ValueError("unsupported hash type ripemd160")

    monkeypatch.setattr(hashlib, "new", unsupported)

    assert ripemd.ripemd160(data).hex() == digest


@pytest.mark.parametrize(
    "lock",
    [b"\xa9\x14" + bytes(20) + b"\x87", b"\0\x20" + bytes(32), b"\x51\x20" + bytes(32)],
    ids=["P2SH", "P2WSH", "Taproot"],
)
def test_wallet_refuses_to_pay_to_unsupported_scripts(lock):
    with pytest.raises(LocalProtocolError, match="any miner could take the coins"):
        Wallet("ann").pay({bytes(36): 10**8}, Output(10**6, lock), 1)
