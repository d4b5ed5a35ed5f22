"""A majority-quorum register, written as a user would write it for testing.

Source: H. Attiya, A. Bar-Noy and D. Dolev, "Sharing memory robustly in message-passing
systems", JACM 1995. `NoWriteBack` omits the write-back phase of a read.
`ReusesRequestIds` restarts its request numbers at 1 after a crash, so it mistakes late
replies for replies to its new requests.
"""

from p2pkit.core import LocalProtocolError, Message, MsgpackCodec, Operation, Protocol

Stamp = tuple[int, str, int]
"""A unique write timestamp: (counter, host, the host's request number)."""


class Ask(Message, frozen=True):
    turn: int


class Have(Message, frozen=True):
    turn: int
    stamp: Stamp
    value: int


class Keep(Message, frozen=True):
    turn: int
    stamp: Stamp
    value: int


class Kept(Message, frozen=True):
    turn: int


class Quorum(Protocol):
    codec = MsgpackCodec(Ask, Have, Keep, Kept)
    writes_back = True

    def __init__(self, ctx, config):
        super().__init__(ctx, config)
        self.stamp, self.value = (0, "", 0), 0
        self.turns = {}  # by request number: (replies, quorum callback)
        self.turn = 0

    def read(self):
        operation = Operation("read")
        self.ask(lambda stamp, value: self.answer(operation, stamp, value))
        return operation

    def answer(self, operation, stamp, value):
        if self.writes_back:
            self.keep(stamp, value, lambda: operation.finish(value))
        else:
            operation.finish(value)

    def write(self, value):
        if value < 1:
            raise LocalProtocolError("a value is 1 or more")
        operation = Operation("write")

        def newer(stamp, _):
            mine = (stamp[0] + 1, self.ctx.me.address[0], self.turn)
            self.keep(mine, value, lambda: operation.finish(None))

        self.ask(newer)
        return operation

    def ask(self, then):
        self.begin(Ask, lambda found: then(*max(found)))

    def keep(self, stamp, value, then):
        self.begin(lambda turn: Keep(turn, stamp, value), lambda _: then())

    def begin(self, make, then):
        self.turn += 1
        self.turns[self.turn] = [], then
        for peer in (*self.contacts, self.ctx.me.address):
            self.ctx.send(peer, make(self.turn))

    def receive(self, sender, message):
        match message:
            case Ask(turn):
                self.ctx.send(sender, Have(turn, self.stamp, self.value))
            case Keep(turn, stamp, value):
                if stamp > self.stamp:
                    self.stamp, self.value = stamp, value
                self.ctx.send(sender, Kept(turn))
            case Have(turn, stamp, value):
                self.count(turn, (stamp, value))
            case Kept(turn):
                self.count(turn, None)

    def count(self, turn, answer):
        answers, then = self.turns.get(turn, ([], None))
        answers.append(answer)
        if then and len(answers) * 2 > len(self.contacts) + 1:
            del self.turns[turn]
            then(answers)

    def save(self):
        return repr((self.stamp, self.value, self.turn)).encode()

    def restore(self, saved):
        from ast import literal_eval

        self.stamp, self.value, self.turn = literal_eval(saved.decode())


class ReusesRequestIds(Quorum):
    def restore(self, saved):
        super().restore(saved)
        self.turn = 0


class NoWriteBack(Quorum):
    writes_back = False
