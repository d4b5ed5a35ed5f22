"""Single rules of Windows and macOS, for each Python process that finds this file.

Put this folder on PYTHONPATH, and name the rules in EMULATED_RULES.
"""

import errno
import os
import socket
import stat
import sys
import threading
import time
import weakref

MACOS_DATAGRAM_BYTES = 9216  # net.inet.udp.maxdgram


def text_files():
    """Windows: a descriptor opened without O_BINARY writes LF as CR LF."""
    real_open, real_write, real_close = os.open, os.write, os.close
    translated = set()
    os.O_BINARY = 1 << 30

    def open_descriptor(path, flags, *arguments, **options):
        number = real_open(path, flags & ~os.O_BINARY, *arguments, **options)
        if not flags & os.O_BINARY:
            translated.add(number)
        return number

    def write(number, data):
        if number not in translated:
            return real_write(number, data)
        real_write(number, bytes(data).replace(b"\n", b"\r\n"))
        return len(data)

    def close(number):
        translated.discard(number)
        real_close(number)

    os.open, os.write, os.close = open_descriptor, write, close


def serialized_pipes():
    """Windows: no fork, and numpy cannot load while a thread reads standard input."""
    real_read = os.read
    reading = threading.Lock()

    def is_stdin_pipe(number):
        stdin = os.fstat(0)
        return stat.S_ISFIFO(stdin.st_mode) and os.path.samestat(
            os.fstat(number), stdin
        )

    def read(number, size):
        if not is_stdin_pipe(number):
            return real_read(number, size)
        with reading:
            return real_read(number, size)

    def audit(event, arguments):
        if event == "import" and arguments[0].startswith("numpy") and reading.locked():
            os.write(2, b"import numpy would wait forever\n")
            os._exit(1)

    os.read = read
    sys.addaudithook(audit)
    del os.fork


def sleep():
    """Any laptop: the wall clock gains an hour when the file `asleep` is removed."""
    wall_ns = time.time_ns
    time.time_ns = lambda: wall_ns() - 3600 * 10**9 * os.path.exists("asleep")
    time.time = lambda: time.time_ns() / 1e9


def short_datagrams():
    """macOS: a datagram must fit into the send buffer."""
    kind = socket.socket
    real_sendto, real_setsockopt = kind.sendto, kind.setsockopt
    limits = weakref.WeakKeyDictionary()

    def setsockopt(sock, level, option, value, *more):
        if (level, option) == (socket.SOL_SOCKET, socket.SO_SNDBUF):
            limits[sock] = value
        return real_setsockopt(sock, level, option, value, *more)

    def sendto(sock, data, *more):
        if len(data) > limits.get(sock, MACOS_DATAGRAM_BYTES):
            raise OSError(errno.EMSGSIZE, "Message too long")
        return real_sendto(sock, data, *more)

    kind.sendto, kind.setsockopt = sendto, setsockopt


for rule in os.environ.get("EMULATED_RULES", "").split():
    globals()[rule]()
