"""A plain static host on loopback, which notes what it is asked for."""

import contextlib
import functools
import threading
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer


class Host(ThreadingHTTPServer):
    def __init__(self, folder):
        super().__init__(("127.0.0.1", 0), functools.partial(Files, directory=folder))
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.connections = 0
        self.requests = []
        self.sent_bytes = 0
        self.lock = threading.Lock()

    def verify_request(self, *_):
        self.connections += 1
        return True


class Files(SimpleHTTPRequestHandler):
    def send_head(self):
        self.server.requests.append(self.path)
        return super().send_head()

    def copyfile(self, source, output):
        content = source.read()
        with self.server.lock:
            self.server.sent_bytes += len(content)
        with contextlib.suppress(ConnectionError):  # the tab has moved on
            output.write(content)

    def log_message(self, *_):
        pass


@contextlib.contextmanager
def serving(folder):
    with Host(folder) as host:
        threading.Thread(target=host.serve_forever).start()
        try:
            yield host
        finally:
            host.shutdown()
