"""`Guest`, a student's end of a room: the handle of her own node."""

import logging
import secrets
import sys
import threading
from collections.abc import Callable
from concurrent.futures import Future, InvalidStateError
from contextlib import suppress
from itertools import count
from typing import Any

from p2pkit.cluster.class_warnings import warn_of_mistakes
from p2pkit.cluster.cluster import Cluster
from p2pkit.cluster.control.calls import (
    READ_ONLY_METHODS,
    USE_INSPECT,
    UnknownVerb,
    method_of,
    require_method,
)
from p2pkit.cluster.options import DEFAULT_TIMEOUT_S, require_seconds
from p2pkit.cluster.room import admission, frames, tls
from p2pkit.cluster.room.activity import Activity
from p2pkit.cluster.room.addresses import parse_room_address
from p2pkit.cluster.room.client import Client
from p2pkit.cluster.room.reruns import Reruns
from p2pkit.cluster.room.values import dump_or_describe
from p2pkit.cluster.room.worker import OwnCall, Worker
from p2pkit.core import Address, ClusterError, Id, RequestTimeout, format_address
from p2pkit.core.async_methods import wrap_async_methods
from p2pkit.core.context import is_public_method, public_methods
from p2pkit.core.errors import Closing, close_on_error
from p2pkit.observe.guests import NO_CLUSTER
from p2pkit.runtime.notebooks import ipython_shell
from p2pkit.runtime.waits import wait_for_all

_TIMEOUT_S = DEFAULT_TIMEOUT_S["real"]

SEAT_TIMEOUT_S = 120.0
"""Long enough for a full room whose students all arrive at once, and take turns."""

JOIN_WAIT_S = 15.0
"""How long a new guest waits for its node's bootstrap, which then goes on."""

LEAVE_WAIT_S = 2.0
"""How long a guest that gives up its seat waits for the room's confirmation."""

_PROCESS = secrets.token_bytes(16)  # see `frames.Hello`


class Guest(Closing):
    """Your own node in a `Room`: your class runs here, and its messages are relayed.

    It returns once the node has joined the overlay, and runs until `close`. Every
    public method of your class is available here, as on ``cluster[3]``, and the
    projector draws its calls. After a gap in the network it reconnects by itself, and
    your node goes on. After an edit, make a new `Guest` with the same name on the same
    laptop: it gets your seat back, with a new node. So does a cell that runs again,
    also under another name.

    Parameters
    ----------
    address : str
        The room's ``HOST:PORT``, from the projector. The default port is 7070, and the
        host may be a name.
    code : str
        The room's code, from the projector.
    name : str
        What the projector calls your node: at most 16 characters.
    protocol_class : type
        Your class. It must have the same messages as the room's, and gets its settings.

    Raises
    ------
    ClusterError
        If you cannot join; the message says why.

    Examples
    --------
    ::

        me = Guest("192.168.1.10:7070", "7K2M-Q9XD-4TWA", "Mia", textbook.Kademlia)
        key = me.put("a song")
    """

    def __init__(
        self, address: str, code: str, name: str, protocol_class: type[Any]
    ) -> None:
        admission.require_datagram_class(protocol_class)
        self._protocol_class: Any = protocol_class
        self._name = admission.clean_name(name)
        messages = admission.messages_of(protocol_class)
        self._code = tls.parse_code(code)
        self._session = secrets.token_bytes(16)
        earlier = self._find_predecessor()
        hello = frames.Hello(
            self._code,
            admission.VERSION,
            self._name,
            messages=messages,
            session=self._session,
            process=_PROCESS,
            replaces=earlier._session if earlier else b"",
        )
        room = parse_room_address(address)
        wrap_async_methods(protocol_class)
        warn_of_mistakes(protocol_class, is_virtual=False)
        self._requests = count(1)
        self._lock = threading.Lock()
        self._error: ClusterError | None = None  # why it has ended
        self._has_ended = threading.Event()
        self._client = Client(
            room, hello, self._on_input, self._on_gap, self._end, self._is_stuck
        )
        self._worker = Worker(
            self._name, protocol_class, self._client.send, self._on_crash
        )
        with close_on_error(self):
            self._client.start()
            _result(self._worker.seated, "the wait for your seat", SEAT_TIMEOUT_S)
            _guests.add(self, earlier)
            if wait_for_all([self._worker.joined], JOIN_WAIT_S):
                self._worker.joined.result()
                _print_joined(self._name, room, protocol_class)
            else:
                with suppress(InvalidStateError):  # no one waits for it any more
                    self._worker.joined.set_result(None)
                logging.getLogger("p2pkit").warning(
                    "your node has its seat, and goes on joining the overlay: some of "
                    "its peers do not answer"
                )

    @property
    def name(self) -> str:
        """Your name, which is also your node's."""
        return self._name

    @property
    def id(self) -> Id:
        """Your node's id."""
        return Id(self._worker.me.id)

    @property
    def address(self) -> Address:
        """The address of your seat, on the lecturer's machine."""
        return self._worker.me.address

    @property
    def state(self) -> str:
        """``alive``; or ``dead`` if your node has crashed, is away or has no seat."""
        is_running = self._worker.is_alive and not self._worker.is_away
        return "alive" if is_running and self._error is None else "dead"

    def close(self) -> None:
        """Leave the room, as if your node had crashed; the seat stays yours."""
        error = ClusterError("you have left the room")
        self._end(error, is_expected=True, last=frames.Ended("left"))
        self._client.wait_closed()

    def __getattr__(self, verb: str) -> Callable[..., Any]:
        if verb.startswith("_"):
            raise AttributeError(NO_CLUSTER if verb in ("_run", "_task") else verb)
        if hasattr(Cluster, verb) and not is_public_method(self._protocol_class, verb):
            reason = f"{NO_CLUSTER} (a Guest has no method {verb!r})"
            raise UnknownVerb(reason)
        require_method(self._protocol_class, verb, USE_INSPECT)

        def call(*args: Any, timeout_s: float | None = None, **kwargs: Any) -> Any:
            __tracebackhide__ = True
            limit_s = _TIMEOUT_S if timeout_s is None else timeout_s
            limit_s = require_seconds("timeout_s", limit_s)
            return self._wait_for(self._begin(verb, args, kwargs), limit_s)

        call.__name__ = call.__qualname__ = verb
        call.__doc__ = getattr(self._protocol_class, verb).__doc__
        return call

    def __dir__(self) -> list[str]:
        return [*super().__dir__(), *public_methods(self._protocol_class)]

    def __repr__(self) -> str:
        return (
            f"<Guest {self._name} runs {self._protocol_class.__name__}, {self.state}>"
        )

    def _begin(self, verb: str, args: Any, kwargs: Any) -> OwnCall:
        method = method_of(self._protocol_class, verb)
        args, kwargs, mismatches = method.bind(args, kwargs, self._worker.find_node)
        shown = dump_or_describe(
            method.positional(args, kwargs), frames.MAX_VALUE_BYTES
        )
        with self._lock:
            if self._error is not None:
                reason = f"cannot call {verb}: {_with_remedy(self._error)}"
                raise ClusterError(reason)
            request = frames.Request(next(self._requests), verb, shown)
            call = OwnCall(verb, args, kwargs, mismatches, Future(), request)
            self._worker.own_calls[request.request] = call
        if not self._worker.is_away:  # else the worker sends it after the gap
            self._client.send(request)
        return call

    def _wait_for(self, call: OwnCall, limit_s: float) -> Any:
        __tracebackhide__ = True
        has_ended = wait_for_all([call.future], limit_s)
        self._warn_of_gap(call)
        if has_ended:
            return call.future.result()
        reason = f"{call.verb} has not ended after {limit_s:g} s"
        if self._worker.is_away:
            self._worker.withdraw(call.request.request)
            reason += (
                ": the connection to the room is away. Your node keeps its state and "
                "reconnects by itself, so try again later"
            )
        elif where := self._worker.waiting_line(call.verb):
            reason += f"; it waits {where}"
        raise RequestTimeout(reason)

    def _warn_of_gap(self, call: OwnCall) -> None:
        worker = self._worker
        if call.request.request not in worker.calls_in_gap:
            return
        worker.calls_in_gap.discard(call.request.request)
        if worker.is_alive and call.verb not in READ_ONLY_METHODS:
            logging.getLogger("p2pkit").warning(
                "%s was under way during a gap in the network, so its messages may "
                "have been lost and its result may be wrong: repeat the call",
                call.verb,
            )

    def _find_predecessor(self) -> Guest | None:
        """Return the guest of an earlier run of this cell whose seat it takes."""
        name = self._name.casefold()
        namesakes = [
            guest for guest in _guests.earlier() if guest._name.casefold() == name
        ]
        candidates = namesakes + _guests.superseded()
        return next((guest for guest in candidates if guest._code == self._code), None)

    def _give_up_seat(self) -> None:
        self._client.send(frames.Leave())
        self._has_ended.wait(LEAVE_WAIT_S)
        self.close()

    def _is_stuck(self) -> bool:
        return self._worker.is_stuck

    def _on_crash(self, error: ClusterError) -> None:
        self._end(error, last=frames.Ended("crashed"))

    def _on_gap(self, reason: str) -> None:
        if not self._worker.bridge_gap():
            self._end(ClusterError(reason))

    def _read_activity(self) -> Activity:
        """Return what `watch` shows."""
        worker = self._worker
        ending = "" if self._error is None else str(self._error)
        messages = worker.messages.read()
        status = "reconnecting" if worker.is_away and not ending else self.state
        node = worker.report()
        return Activity(status, ending, worker.roster, node, messages, worker.is_halted)

    def _on_input(self, frame: frames.Input) -> None:
        self._worker.put(frame)

    def _end(
        self,
        error: ClusterError,
        is_expected: bool = False,
        last: frames.Ended | None = None,
    ) -> None:
        """Stop the node and the connection; tell her why, and the room with `last`."""
        with self._lock:
            if self._error is not None:
                return
            if where := self._worker.stop():
                error = ClusterError(f"{error}; it was {where}")
            self._error = error
        self._has_ended.set()
        self._client.close(last)
        calls = list(self._worker.own_calls.values())
        futures = [self._worker.seated, self._worker.joined]
        futures += [call.future for call in calls]
        waiting = [future for future in futures if not future.done()]
        for future in waiting:
            with suppress(InvalidStateError):  # it has just ended
                future.set_exception(error)
        if not is_expected and not waiting:
            lines = [_with_remedy(error), *getattr(error, "__notes__", ())]
            logging.getLogger("p2pkit").warning("%s", "\n".join(lines))


def _print_joined(name: str, room: Address, protocol_class: type[Any]) -> None:
    line = (
        f"{name} has joined the room at {format_address(room)}, and runs "
        f"{protocol_class.__name__}."
    )
    # A script's standard output is its own, and a notebook shows errors in red.
    print(line, file=sys.stdout if ipython_shell() else sys.stderr)


_guests: Reruns[Guest] = Reruns(Guest._give_up_seat)


def _with_remedy(error: ClusterError) -> str:
    if str(error) == frames.CLOSED:
        return frames.CLOSED
    return f"{error}\nYour node counts as crashed until you join again."


def _result(future: Future[Any], what: str, timeout_s: float) -> Any:
    if not wait_for_all([future], timeout_s):
        reason = f"{what} has not ended after {timeout_s:g} s"
        raise RequestTimeout(reason)
    return future.result()
