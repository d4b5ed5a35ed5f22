"""The base class of the labs' protocols: `ask` and returned replies on their messages.

A lab's messages carry a tag or a number of their own, which its checks read, in place
of the transaction id of a `Request`. So replies are matched here, and not by `Rpc`.

Notebooks that wait with callbacks run on the same classes. They may use any name that
their handout left free, so a base class never calls `ask`, `sleep` or `spawn` itself.
"""

import sys
from collections.abc import Hashable, Sequence
from functools import partial
from typing import Any, ClassVar

from p2pkit.core import (
    Address,
    Contact,
    Context,
    Message,
    Operation,
    Protocol,
    RequestTimeout,
    format_address,
)
from p2pkit.core.tasks import AsyncCall


class LabProtocol(Protocol):
    """A `Protocol` whose requests and replies are the messages of a lab."""

    _requests: ClassVar[tuple[type[Message], ...]] = ()  # what `ask` can send
    _replies: ClassVar[tuple[type[Message], ...]] = ()  # and what ends it

    # A code view leaves out the lines of these, and the node's private attributes.
    _given_packages = ("p2pkit.classroom.labs.",)

    contacts: Sequence[Address] = ()
    view: tuple[Address, ...] = ()  # the name of `contacts` in earlier handouts

    def __init__(self, ctx: Context, config: Any) -> None:
        # `Protocol.__init__` would hide a subclass's method with the name `contacts`.
        self.ctx = ctx
        self.config = config
        # The calls that wait, by key. A key stays, so that a late reply is dropped.
        self.__asked: dict[Hashable, list[AsyncCall[Any]]] = {}
        self.__handler = self.receive
        self.receive = self.__deliver  # type: ignore[method-assign]

    def bootstrap(self, contacts: Sequence[Address]) -> None:
        """Store the addresses of the peers as `contacts`."""
        self.view = tuple(contacts)
        if self.contacts == ():  # or a subclass uses the name for something else
            self.contacts = self.view

    def ask(
        self, peer: Address | Contact, request: Message, timeout_s: float | None = None
    ) -> AsyncCall[Any]:
        """Send a request once; the result is its reply, or `RequestTimeout`."""
        call = self._new_call("ask")
        requests = type(self)._requests  # a student's attribute may have this name
        if not isinstance(request, requests):
            kinds = " or ".join(one.__name__ for one in requests)
            advice = f"it takes {kinds}" if kinds else "use self.ctx.send"
            reason = f"ask cannot wait for a reply to {request!r} in this lab: {advice}"
            raise TypeError(reason)
        address = peer.address if isinstance(peer, Contact) else peer
        if timeout_s is None:
            timeout_s = self._default_timeout_s()
        request = self._as_request(request)
        self._send_message(address, request)
        self.__asked.setdefault(self._key_of(address, request), []).append(call)
        time_out = partial(_time_out, call, address, type(request), timeout_s)
        timer = self.ctx.after(timeout_s, time_out)
        call.add_done_callback(lambda _: timer.cancel())
        return call

    def _new_call(self, verb: str) -> AsyncCall[Any]:
        """Return the operation of the calling method; raise if it lacks its await."""
        tasks = self._async_tasks
        call: AsyncCall[Any] = AsyncCall(tasks, verb)
        call.site = tasks.check_site(sys._getframe(2), verb)
        return call

    # What differs from lab to lab.

    def _key_of(self, peer: Address, message: Any) -> Hashable:
        """Return what a request and its reply have in common."""
        tag: int = message.tag
        return tag

    def _default_timeout_s(self) -> float:
        timeout_s: float = self.config.answer_s
        return timeout_s

    def _as_request(self, request: Any) -> Any:
        """Return a request with the fields that `ask` fills in."""
        return request

    def _as_reply(self, reply: Any, request: Any) -> Any:
        """Return a reply with the fields that follow from its request."""
        return reply

    def _send_message(self, to: Address, message: Any) -> None:
        self.ctx.send(to, message)

    def _note_reply(self, sender: Address, reply: Any) -> None:
        """Do for a reply to `ask` what `receive` does for every other message."""

    def __deliver(self, sender: Address, message: Any) -> Any:
        """Pass a reply to `ask`, or a message to `receive` and its answer back."""
        if self.__asked and isinstance(message, type(self)._replies):
            key = self._key_of(sender, message)
            if (calls := self.__asked.get(key)) is not None:
                self.__asked[key] = []
                self._note_reply(sender, message)
                for call in calls:
                    call.finish(message)
                return None
        answer = self.__handler(sender, message)
        if hasattr(answer, "__await__"):
            later = self._async_tasks.operation_of(answer)
            later.then(partial(self.__answer_later, sender, message))
            return None
        self.__answer(sender, message, answer)
        return answer

    def __answer_later(self, to: Address, request: Any, ended: Operation[Any]) -> None:
        if not isinstance(ended.error, RequestTimeout):  # the requester times out too
            self.__answer(to, request, ended.result)

    def __answer(self, to: Address, request: Any, answer: object) -> None:
        if isinstance(answer, Message):
            self._send_message(to, self._as_reply(answer, request))


def _time_out(
    call: AsyncCall[Any], peer: Address, request: type, timeout_s: float
) -> None:
    reason = (
        f"{format_address(peer)} did not reply to {request.__name__} within "
        f"{timeout_s:g} s: catch RequestTimeout where that may happen"
    )
    call.fail(RequestTimeout(reason))
