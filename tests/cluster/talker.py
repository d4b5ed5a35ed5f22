"""A protocol that opens no hole by itself, and hides no loss by resending."""

from p2pkit.core import Message, MsgpackCodec, Protocol


class Word(Message, frozen=True):
    pass


class Talker(Protocol):
    """Sends only when it is told to, and once."""

    codec = MsgpackCodec(Word)
    words = 0

    def say(self, to):
        self.ctx.send(to, Word())

    def receive(self, sender, message):
        self.words += 1

    def heard(self):
        return self.words

    def send_raw(self, to, data):
        self.ctx.bind((self.ctx.me.address[0], 0), lambda *_: None).send(to, data)
