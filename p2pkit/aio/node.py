"""The adapter's base class: a `Protocol` whose methods run on the node's event loop."""

import inspect
from collections.abc import Sequence
from functools import cached_property, wraps
from pathlib import Path
from types import FunctionType
from typing import Any, ClassVar, Self

import msgspec

from p2pkit.aio.process import OutsideContext, Process, list_folder
from p2pkit.aio.wire import MAX_SEGMENT_BYTES, WireCodec
from p2pkit.core import Address, LocalProtocolError, Operation, Protocol


class AsyncioNode(Protocol):
    """The base class of an adapter that runs unmodified asyncio code as a node.

    Define ``async def start(self, peers)``, which starts the program and returns once
    it is ready. `peers` are the addresses of the other nodes, or of a few of them if
    `topology` is None. Every other public method, ``async`` or not, is an operation
    for `Cluster` and `Trial`.

    Two methods are optional. ``neighbors(self)`` returns the addresses that the program
    knows, for the live view. The static method ``message_name(data)`` returns a name
    for a datagram or for the bytes of a TCP segment, or None.

    A plain ``stop(self)``, if defined, runs at `Cluster.stop` until it first has to
    wait. A static, class or cached method that a test calls runs outside the node, on
    the real clock.

    The files in `folder` survive a kill with their names and contents, but not a crash
    by an exception. An exception is not detected in an unawaited ``shield`` or plain
    future, nor in a held task that was made with ``asyncio.Task(...)``.

    Attributes
    ----------
    expected_errors : tuple of type
        Exceptions that are not bugs; by default network errors and timeouts. From a
        method they mean an unknown outcome, and in the background they are recorded as
        `BackgroundError`. Any other exception crashes the node.
    unretrieved_s : float
        How long a failed task that the program still holds may wait to be awaited,
        before its exception counts as unhandled. It begins when the task's creator has
        ended, or after 130 s.
    start_timeout_s : float
        How long `start` may take before the node crashes.
    segment_bytes : int
        Maximum payload of a TCP segment. A small value tests the program's framing.

    Examples
    --------
    ::

        class Echo(AsyncioNode):
            async def start(self, peers):
                self.peer = peers[0]
                await asyncio.start_server(self._serve, self.host, self.port)

            async def _serve(self, reader, writer):
                writer.write(await reader.read())
                writer.close()

            async def ask(self, data):
                reader, writer = await asyncio.open_connection(*self.peer)
                writer.write(data)
                writer.write_eof()
                answer = await reader.read()
                writer.close()
                return answer

        with Cluster(Echo, 2, carrier="virtual") as cluster:
            assert cluster[0].ask(b"hello") == b"hello"
    """

    codec: ClassVar[Any] = WireCodec()
    expected_errors: ClassVar[tuple[type[BaseException], ...]] = (OSError, EOFError)
    unretrieved_s: ClassVar[float] = 1.0
    start_timeout_s: ClassVar[float] = 300.0
    supports_nat = False  # a reply goes to the sender's host, not to its mapped port
    segment_bytes: ClassVar[int] = 16_384

    _uses_asyncio = True
    _hooks = ("start", "message_name")
    _aio: Process  # one attribute, so that an adapter may choose its names freely

    def __init_subclass__(cls, **options: Any) -> None:
        super().__init_subclass__(**options)
        if "codec" not in vars(cls):
            cls.codec = WireCodec(getattr(cls, "message_name", None))
        for name in dir(cls):
            method = inspect.getattr_static(cls, name)
            is_public = name == "__init__" or not name.startswith("_")
            is_base = method is inspect.getattr_static(AsyncioNode, name, None)
            if is_public and type(method) is FunctionType and not is_base:
                setattr(cls, name, _wrap_on_loop(name, method))

    def __new__(cls, ctx: Any, config: Any = None) -> Self:
        """Create the loop before the adapter's ``__init__``, which runs on it."""
        _require_adapter(cls)
        self = super().__new__(cls)
        self._aio = Process(self, ctx)
        return self

    def __init__(self, ctx: Any, config: Any = None) -> None:
        outside: Any = OutsideContext(ctx)
        super().__init__(outside, config)

    @cached_property
    def host(self) -> str:
        """The node's IP address."""
        return self._aio.host.ip

    @cached_property
    def port(self) -> int:
        """The port in the addresses of `peers`; a program may use others as well."""
        return self._aio.host.port

    @property
    def hosts(self) -> dict[str, str]:
        """Host names and their IP addresses, like ``/etc/hosts``; add your own."""
        return self._aio.host.names

    @cached_property
    def folder(self) -> Path:
        """A directory of this node, whose files survive a restart but not a wipe."""
        return self._aio.make_folder()

    def bootstrap(self, contacts: Sequence[Address]) -> Operation[Any]:
        """Run `start` with the addresses of these nodes."""
        own = self._aio.ctx.me.address
        self.contacts = tuple(contact for contact in contacts if contact != own)
        return self._aio.start(self.contacts)

    def receive(self, sender: Address, message: Any) -> None:
        """Pass a packet to the program."""
        loop = self._aio.loop
        loop.update_clock()
        loop.host.receive(sender, message)
        loop.turn()

    def on_unreachable(self, to: Address, data: bytes) -> None:
        """Refuse or reset a connection to a node that is down."""
        self._aio.on_unreachable(to, self.codec.decode(data))

    def _step_clock(self, by_s: float) -> None:
        """Move the wall clock, but not the monotonic one."""
        self._aio.loop.boot_s += by_s

    def on_ending(self) -> None:
        """Close the node's connections."""
        self._aio.host.shut_down()

    def on_lifecycle(self, state: str) -> None:
        """Release the tasks and the folder of a dead node."""
        if state == "dead":
            self._aio.close()

    def save(self) -> bytes:
        """Return the state that survives a restart: by default, the `folder`."""
        if (folder := self._aio.folder) is None:
            return b""
        files = {
            name: content.read_bytes() if isinstance(content, Path) else content
            for name, content in list_folder(folder).items()
        }
        return msgspec.msgpack.encode(files)

    def restore(self, saved: bytes) -> None:
        """Load the state that `save` returned; called before `start`."""
        for name, data in (msgspec.msgpack.decode(saved) if saved else {}).items():
            # A backup may come from others, and a file written elsewhere may be run.
            if not (self.folder / name).resolve().is_relative_to(self.folder.resolve()):
                reason = (
                    f"cannot restore {name!r}, which is outside the node's folder: "
                    "use another backup"
                )
                raise LocalProtocolError(reason)
            if data is None:
                (self.folder / name).mkdir(exist_ok=True)
            elif isinstance(data, str):
                (self.folder / name).symlink_to(data)
            else:
                (self.folder / name).write_bytes(data)
        if self._aio.loop.disk:
            self._aio.loop.disk.on_restored()

    @property
    def _durability(self) -> Any:
        return self._aio.loop.disk if type(self).save is AsyncioNode.save else None


def _wrap_on_loop(name: str, method: Any) -> Any:
    """Wrap a method so that a call from outside runs on the node's loop."""
    if getattr(method, "is_entering", False):
        return method

    def enter(self: AsyncioNode, /, *args: Any, **kwargs: Any) -> Any:
        return self._aio.call(name, method, args, kwargs)

    # A library that is given the method as a handler awaits it only if it has this
    # flag. The flag does not change how a function runs, and survives pickling.
    flags = enter.__code__.co_flags
    flags |= inspect.CO_COROUTINE * inspect.iscoroutinefunction(method)
    code = enter.__code__.replace(co_flags=flags)
    wrapper = wraps(method)(FunctionType(code, globals(), closure=enter.__closure__))
    wrapper.is_entering = True  # type: ignore[attr-defined]
    return wrapper


_NEVER_AWAITED = ("inspect", "neighbors", "restore", "save")


def _require_adapter(kind: type[AsyncioNode]) -> None:
    def is_async(method: str) -> bool:
        return inspect.iscoroutinefunction(inspect.unwrap(getattr(kind, method, int)))

    name = kind.__name__
    if not is_async("start"):
        reason = f"{name} must define async def start(self, peers)"
    elif hook := next(filter(is_async, _NEVER_AWAITED), None):
        reason = (
            f"{name}.{hook} is called by the driver, which does not await it: define "
            "it without async, or rename it if it is an operation"
        )
    elif kind.receive is not AsyncioNode.receive:
        reason = f"{name}.receive is reserved for the driver: rename the method"
    elif kind.bootstrap is not AsyncioNode.bootstrap:
        reason = f"{name}.bootstrap is reserved for the driver: join in start()"
    elif type(inspect.getattr_static(kind, "message_name", None)) is FunctionType:
        reason = f"{name}.message_name must be a @staticmethod that takes the bytes"
    elif not 1 <= kind.segment_bytes <= MAX_SEGMENT_BYTES:
        reason = (
            f"{name}.segment_bytes must be from 1 to {MAX_SEGMENT_BYTES:,}, not "
            f"{kind.segment_bytes!r}"
        )
    else:
        return
    raise LocalProtocolError(reason)
