"""Create one object of a script, and call its methods for the parent process.

This runs under the Python that has libtorrent, 3.11 or later, so neither it nor the
script may import p2pkit. Requests and replies are pickles on standard input and output.
"""

import os
import pickle
import queue
import sys
import threading
import traceback
from importlib import import_module
from pathlib import Path
from typing import Any

PICKLE_PROTOCOL = 5


def read_requests(requests: queue.SimpleQueue[Any]) -> None:
    """Queue the requests; end the process with its input, even during a call."""
    # At exit, Python aborts if a thread holds the lock of sys.stdin.
    with open(sys.stdin.fileno(), "rb", closefd=False) as stream:
        while stream.peek(1):
            requests.put(pickle.load(stream))
    os._exit(0)  # a session takes seconds to shut down


def reply(error: str | None, result: Any = None) -> None:
    sys.stdout.buffer.write(pickle.dumps((error, result), PICKLE_PROTOCOL))
    sys.stdout.buffer.flush()


def main() -> None:
    script, class_name = Path(sys.argv[1]), sys.argv[2]
    requests: queue.SimpleQueue[Any] = queue.SimpleQueue()
    threading.Thread(target=read_requests, args=(requests,), daemon=True).start()
    sys.path.append(str(script.parent))
    target = None
    while True:
        method, args = requests.get()
        try:
            if method == "__init__":
                target = getattr(import_module(script.stem), class_name)(*args)
                reply(None)
            else:
                reply(None, getattr(target, method)(*args))
        except Exception:  # noqa: BLE001 (the parent raises it)
            reply(traceback.format_exc())


if __name__ == "__main__":
    main()
