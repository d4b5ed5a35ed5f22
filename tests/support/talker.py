"""A protocol without automatic hole punching or retransmission."""

from p2pkit.core import Message, MsgpackCodec, Protocol


class Word(Message, frozen=True):
    pass


class Talker(Protocol):
    """A node that sends one message per call, and nothing else."""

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
