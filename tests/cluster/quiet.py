"""A protocol that sends nothing."""

from typing import Any

from p2pkit.core import Address, Message, MsgpackCodec, Protocol


class Nothing(Message, frozen=True):
    pass


class Quiet(Protocol):
    codec = MsgpackCodec(Nothing)

    def receive(self, sender: Address, message: Any) -> None:
        pass

    def read(self) -> int:
        return 1

    def save(self) -> bytes:
        return b"disk"
