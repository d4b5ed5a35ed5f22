"""The control plane's ZeroMQ sockets: all authenticated, and encrypted over TCP."""

import pickle
from typing import Any, cast

import zmq
import zmq.utils.z85

from p2pkit.cluster.processes.wire import HostStartup, Item

HEARTBEAT_MS = 2_000
"""Time between two heartbeats on a control connection."""

HEARTBEAT_TIMEOUT_MS = 30_000
"""Heartbeat timeout of a control connection to another machine. A local host needs
none: a pipe shows its controller's death, and a suspended controller keeps it."""

MAX_IN_FLIGHT = 100_000
"""Maximum calls awaiting a reply; also each control socket's high-water mark."""

# Plain integers: arithmetic on pyzmq's enums costs as much as a send.
_POLLIN = int(zmq.POLLIN)
_FIRST_FRAME = int(zmq.NOBLOCK | zmq.SNDMORE)


def has_message(socket: zmq.Socket[bytes]) -> bool:
    """Return whether a message is waiting, and rearm the socket's descriptor."""
    return bool(cast("int", socket.get(zmq.EVENTS)) & _POLLIN)


def send_to(router: zmq.Socket[bytes], identity: bytes, items: list[Item]) -> None:
    """Send a host one message; raise `zmq.ZMQError` if it is not connected."""
    router.send(identity, _FIRST_FRAME)
    router.send(pickle.dumps(items), zmq.NOBLOCK)


def make_keys() -> tuple[str, str]:
    """Return a new CURVE pair, public and secret, in Z85."""
    public, secret = zmq.curve_keypair()
    return public.decode(), secret.decode()


def bind_router(context: zmq.Context[Any], server_secret: str) -> zmq.Socket[bytes]:
    """Return the controller's socket, with its key and bounds, not yet bound."""
    router: zmq.Socket[bytes] = context.socket(zmq.ROUTER)
    router.linger = 0
    router.curve_server = 1
    router.curve_secretkey = server_secret.encode()
    router.router_mandatory = 1
    router.sndhwm = router.rcvhwm = MAX_IN_FLIGHT
    return router


def connect_dealer(
    context: zmq.Context[Any], handover: HostStartup, identity: bytes
) -> zmq.Socket[bytes]:
    """Return a host's socket, connected to its controller."""
    dealer: zmq.Socket[bytes] = context.socket(zmq.DEALER)
    dealer.linger = 1_000
    dealer.identity = identity
    if handover.endpoint.startswith("ipc://"):  # the key is never published
        dealer.plain_username = dealer.plain_password = handover.public_key.encode()
    else:
        dealer.curve_serverkey = handover.server_key.encode()
        dealer.curve_publickey = handover.public_key.encode()
        dealer.curve_secretkey = handover.secret_key.encode()
    if handover.is_remote:
        dealer.heartbeat_ivl = HEARTBEAT_MS
        dealer.heartbeat_timeout = dealer.heartbeat_ttl = HEARTBEAT_TIMEOUT_MS
    dealer.sndhwm = dealer.rcvhwm = MAX_IN_FLIGHT
    dealer.connect(handover.endpoint)
    return dealer


class Authenticator:
    """Authenticates connections: admits only peers with the cluster's key."""

    def __init__(self, context: zmq.Context[Any], public_key: str) -> None:
        key = public_key.encode()
        self._allowed = [b"CURVE", zmq.utils.z85.decode(key)], [b"PLAIN", key, key]
        self.socket = context.socket(zmq.REP)
        self.socket.linger = 0
        # The address and the frames are those of RFC 27, "ZAP".
        self.socket.bind("inproc://zeromq.zap.01")

    def answer(self) -> None:
        """Answer the pending authentication requests."""
        while has_message(self.socket):
            frames = self.socket.recv_multipart()
            good = frames[5:] in self._allowed
            status = [b"200", b"OK"] if good else [b"400", b"this key is not ours"]
            self.socket.send_multipart([b"1.0", frames[1], *status, b"", b""])
