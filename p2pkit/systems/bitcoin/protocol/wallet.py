"""A wallet: one key, and payments built from the outputs that it can unlock.

What it shows: a wallet holds no money, only the key. An output is spent whole, so a
payment has a second output that returns the change.
Source: Nakamoto 2008, section 9.
Simplified: the key is the hash of a name. Anyone who guesses the name has the coins.
Read next: ``rules.py``.
"""

import re
from collections.abc import Mapping, Sequence
from functools import reduce

from p2pkit.core import LocalProtocolError, brief
from p2pkit.core.value_text import counted
from p2pkit.systems.bitcoin.protocol import script
from p2pkit.systems.bitcoin.protocol.crypto import ecdsa_public_key, ecdsa_sign
from p2pkit.systems.bitcoin.protocol.encoding import sha256d, var_bytes
from p2pkit.systems.bitcoin.protocol.transaction import (
    COIN,
    Input,
    Outpoint,
    Output,
    Transaction,
)

DUST = 546
"""Satoshis below which bitcoind relays no output: it costs more to spend."""

BASE_BYTES = 78  # of a payment with change
INPUT_BYTES = 148  # of each input


def how_to_earn(maturity: int) -> str:
    """Return the advice for a wallet with too few coins."""
    blocks = counted(maturity, "block")
    return f"mine more, a reward matures after {blocks} (the setting maturity)"


class Wallet:
    def __init__(
        self, name: str, *, fork_id: bool = False, maturity: int = 100
    ) -> None:
        self._maturity = maturity
        self._secret = sha256d(name.encode())
        self._fork_id = fork_id
        self.key = ecdsa_public_key(self._secret)
        hashed = script.key_hash(self.key)
        self.lock = script.p2pkh_script(hashed)
        self.address = address_of(hashed)

    def pay(self, own: Mapping[Outpoint, int], to: Output, rate: int) -> Transaction:
        """Return a payment from the oldest coins, at `rate` satoshis per byte."""
        if {type(to.value), type(rate)} != {int} or to.value < DUST or rate < 0:
            reason = (
                f"cannot pay {brief(to.value)} at a fee rate of {brief(rate)}: both "
                f"are whole satoshis, from {DUST} and from 0; a bitcoin has {COIN:,}"
            )
            raise LocalProtocolError(reason)
        if not script.is_standard(to.lock):
            reason = (
                f"cannot pay to the script {to.lock.hex()[:80]}: this node does not "
                "verify P2SH, P2WSH or Taproot, so any miner could take the coins; ask "
                "for a P2PKH (m..., n...) or P2WPKH (bcrt1q..., 44 letters) address"
            )
            raise LocalProtocolError(reason)
        chosen = {}
        change = -to.value - rate * BASE_BYTES
        for outpoint, value in own.items():
            chosen[outpoint] = value
            change += value - rate * INPUT_BYTES
            if change >= 0:
                back = [Output(change, self.lock)] if change >= DUST else []
                return self.sign(chosen, [to, *back])
        reason = (
            f"{self.address} can spend {sum(own.values()):,} satoshis, too few for "
            f"{to.value:,} and the fee: {how_to_earn(self._maturity)}"
        )
        raise LocalProtocolError(reason)

    def sign(self, own: Mapping[Outpoint, int], to: Sequence[Output]) -> Transaction:
        """Return the transaction that spends all of these coins."""
        draft = Transaction(tuple(map(Input, own)), tuple(to))
        digest = script.legacy_sighash
        kind = script.ALL
        if self._fork_id:
            digest = script.bip143_sighash
            kind = script.ALL | script.FORK_ID
        inputs = []
        for index, (outpoint, value) in enumerate(own.items()):
            signed = digest(draft, index, Output(value, self.lock), kind)
            signature = ecdsa_sign(self._secret, signed) + bytes([kind])
            inputs.append(Input(outpoint, var_bytes(signature) + var_bytes(self.key)))
        return Transaction(tuple(inputs), draft.outputs)


# Addresses: a locking script as text, with a checksum. Base58Check; BIP 173 and 350.

BASE58 = "123456789ABCDEFGHJKLMNPQRSTUVWXYZabcdefghijkmnopqrstuvwxyz"
BECH32 = "qpzry9x8gf2tvdw0s3jn54khce6mua7l"
BECH32_GENERATOR = (0x3B6A57B2, 0x26508E6D, 0x1EA119FA, 0x3D4233DD, 0x2A1462B3)
# address version bytes on test networks
P2PKH_PREFIX = 0x6F
P2SH_PREFIX = 0xC4


def address_of(key_hash: bytes) -> str:
    data = bytes([P2PKH_PREFIX]) + key_hash
    number = int.from_bytes(data + sha256d(data)[:4])
    return "".join(BASE58[number // 58**place % 58] for place in reversed(range(34)))


def locking_script(address: str) -> bytes:
    """Return an address's locking script, or raise `LocalProtocolError`."""
    text = str(address).strip()
    if lock := _from_base58(text) or _from_bech32(text.lower()):
        return lock
    reason = (
        f"{brief(address)} is not an address on regtest, or is mistyped: use "
        "the result of the payee's wallet_address or bitcoind's getnewaddress"
    )
    raise LocalProtocolError(reason)


def _parse_digits(text: str, digits: str) -> int:
    return reduce(
        lambda number, digit: number * len(digits) + digits.index(digit), text, 0
    )


def _from_base58(text: str) -> bytes | None:
    if not re.fullmatch(f"(m|n|2[MN])[{BASE58}]{{33}}", text):
        return None
    data = _parse_digits(text, BASE58).to_bytes(25)
    hashed = data[1:21]
    p2sh = b"\xa9" + var_bytes(hashed) + b"\x87"
    locks = {P2PKH_PREFIX: script.p2pkh_script(hashed), P2SH_PREFIX: p2sh}
    return locks.get(data[0]) if sha256d(data[:21])[:4] == data[21:] else None


def _from_bech32(text: str) -> bytes | None:
    if not re.fullmatch(f"bcrt1(q[{BECH32}]{{38}}|[qp][{BECH32}]{{58}})", text):
        return None
    check = 1
    network = [*(x >> 5 for x in b"bcrt"), 0, *(x & 31 for x in b"bcrt")]
    for value in [*network, *map(BECH32.index, text[5:])]:
        top = check >> 25
        check = (check & 0x1FFFFFF) << 5 ^ value
        for bit, term in enumerate(BECH32_GENERATOR):
            check ^= term * (top >> bit & 1)
    version, right = (b"\0", 1) if text[5] == "q" else (b"\x51", 0x2BC830A3)
    size, padding = divmod(5 * len(text[6:-6]), 8)
    program = (_parse_digits(text[6:-6], BECH32) >> padding).to_bytes(size)
    return version + var_bytes(program) if check == right else None
