"""Accounts: an e-mail address and a password yield a key that authenticates requests.

What it shows: identities are free. A banned user can be back in a second, so trust has
to be earned by work and cannot be granted to a newcomer.
Source: BOINC's web RPCs ``create_account.php`` and ``lookup_account.php``.
Read next: ``rpc.py``.
"""

import hmac

from p2pkit.systems.boinc.protocol.database import Account, Database
from p2pkit.systems.boinc.protocol.wire import element

# BOINC's error codes.
NOT_FOUND = -136
BAD_ADDRESS = -205
BAD_PASSWORD = -206
CLOSED = -208

MAX_EMAIL_CHARS = 254


def token(secret: bytes, *words: str) -> str:
    """Return an HMAC of the strings, which only the secret's owner can compute."""
    return hmac.digest(secret, "\0".join(words).encode(), "sha256")[:16].hex()


class Accounts:
    """The accounts that may request work; `guest_key` opens the guest account."""

    def __init__(self, db: Database, secret: bytes, most: int) -> None:
        self.db = db
        self.secret = secret
        self.max_accounts = most
        self.guest_key = token(secret, "guest")
        self.by_key = {account.key: account.name for account in db.accounts.values()}
        self.by_key[self.guest_key] = "guest"

    def create(self, form: dict[str, str]) -> str:
        """Create an account; repeating this with the same password returns it."""
        new = self._from_form(form)
        if "@" not in new.name or len(new.name) > MAX_EMAIL_CHARS:
            return _error(BAD_ADDRESS, "That is no e-mail address.")
        if new.name not in self.db.accounts:
            if len(self.db.accounts) >= self.max_accounts:
                return _error(CLOSED, "This project takes no more accounts.")
            self.db.put(new)
            self.by_key[new.key] = new.name
        return self.look_up(form)

    def look_up(self, form: dict[str, str]) -> str:
        account = self._from_form(form)
        if account.name not in self.db.accounts:
            return _error(NOT_FOUND, "No account has that address: create one.")
        if account.key not in self.by_key:
            return _error(BAD_PASSWORD, "That account has another password.")
        return element("account_out", authenticator=account.key)

    def _from_form(self, form: dict[str, str]) -> Account:
        name = form.get("email_addr", "").strip().lower()
        password = form.get("passwd_hash", "")
        return Account(name, token(self.secret, "account", name, password))


def _error(number: int, message: str) -> str:
    return element("error", error_num=number, error_msg=message)
