"""Opens a page in the system's WebKit or Firefox, which Playwright cannot drive.

Each browser is a context that gives a function, which awaits a JavaScript expression.
Every host but 127.0.0.1 is behind a proxy that refuses connections.
"""

import json
import os
import shutil
import signal
import socket
import subprocess
import threading
from contextlib import ExitStack, closing, contextmanager, suppress
from queue import SimpleQueue

import httpx
import pytest
import websocket

LIMIT_S = 300
CONNECTION_ATTEMPTS = 8  # with httpx's backoff, a minute for the driver to listen


def find_program(*names):
    for name in names:
        if path := shutil.which(name):
            return path
    is_required = os.environ.get("P2PKIT_REQUIRE_PLAYGROUND")
    return (pytest.fail if is_required else pytest.skip)(f"needs {names[0]}")


@contextmanager
def closed_port():
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        yield reserved.getsockname()[1]


@contextmanager
def running(command, **options):
    """Run a program, and afterwards end it with its children."""
    with subprocess.Popen(command, start_new_session=True, **options) as process:
        try:
            yield process
        finally:
            signal_group(process, signal.SIGTERM)


def signal_group(process, number):
    with suppress(ProcessLookupError):  # all have ended
        os.killpg(process.pid, number)


@contextmanager
def supervised(command, limit_s, **options):
    """Yield a program's lines of output, and kill it after `limit_s`.

    A failure shows its log, which is read all the time, since a full pipe would block
    the program.
    """
    log = []
    unread = SimpleQueue()
    expired = threading.Event()

    def read():
        for line in process.stdout:
            log.append(line)
            unread.put(line)
        unread.put(None)

    def expire():
        expired.set()
        signal_group(process, signal.SIGKILL)

    output = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    with running(command, errors="replace", **output, **options) as process:
        reader = threading.Thread(target=read, daemon=True)
        reader.start()
        timer = threading.Timer(limit_s, expire)
        timer.start()
        try:
            yield iter(unread.get, None)
        except Exception as error:
            cause = f"took more than {limit_s} s" if expired.is_set() else "failed"
            reason = f"{command[0]} {cause}; its log:\n{''.join(log)}"
            raise AssertionError(reason) from error
        finally:
            timer.cancel()
            signal_group(process, signal.SIGKILL)
            reader.join()


@contextmanager
def webkit(home, url):
    """Drive WebKitGTK by WebDriver, on a virtual screen."""
    driver = find_program("WebKitWebDriver")
    xvfb = [find_program("Xvfb"), "-displayfd", "1", "-nolisten", "tcp"]
    with ExitStack() as stack:
        screen = stack.enter_context(running(xvfb, stdout=subprocess.PIPE))
        environment = os.environ | {
            "DISPLAY": f":{int(screen.stdout.readline())}",
            "HOME": str(home),
            "WEBKIT_DISABLE_DMABUF_RENDERER": "1",  # the screen has no GPU
        }
        proxy = f"127.0.0.1:{stack.enter_context(closed_port())}"
        with closed_port() as port:
            command = [driver, f"--port={port}"]
        stack.enter_context(running(command, env=environment))
        transport = httpx.HTTPTransport(retries=CONNECTION_ATTEMPTS)
        client = stack.enter_context(httpx.Client(transport=transport, timeout=LIMIT_S))

        def post(path, **body):
            response = client.post(f"http://127.0.0.1:{port}{path}", json=body)
            assert response.is_success, response.text
            return response.json()["value"]

        wanted = {
            "timeouts": {"script": 1000 * LIMIT_S},
            "proxy": {
                "proxyType": "manual",
                "httpProxy": proxy,
                "sslProxy": proxy,
                "noProxy": ["127.0.0.1"],
            },
        }
        created = post("/session", capabilities={"alwaysMatch": wanted})
        session = f"/session/{created['sessionId']}"
        post(f"{session}/url", url=url)
        yield lambda code: post(
            f"{session}/execute/sync", script=f"return {code}", args=[]
        )


@contextmanager
def firefox(home, url):
    """Drive a headless Firefox by WebDriver BiDi, which needs no separate driver."""
    command = [find_program("firefox-esr", "firefox"), "--headless", "--profile", home]
    command += ["--remote-debugging-port", "0"]
    environment = os.environ | {"HOME": str(home)}
    with ExitStack() as stack:
        write_preferences(home, stack.enter_context(closed_port()))
        lines = stack.enter_context(supervised(command, LIMIT_S, env=environment))
        address = next(line for line in lines if "ws://" in line).split()[-1]
        connection = websocket.create_connection(
            f"{address}/session", LIMIT_S, suppress_origin=True, http_no_proxy=["*"]
        )
        stack.enter_context(closing(connection))

        def call(method, **params):
            connection.send(json.dumps({"id": 1, "method": method, "params": params}))
            reply = json.loads(connection.recv())
            assert reply["type"] == "success", reply
            return reply["result"]

        def evaluate(code):
            reply = call(
                "script.evaluate", expression=code, target=tab, awaitPromise=True
            )
            assert reply["type"] == "success", reply
            return reply["result"]["value"]

        call("session.new", capabilities={})
        tab = {"context": call("browsingContext.create", type="tab")["context"]}
        call("browsingContext.navigate", **tab, url=url, wait="complete")
        yield evaluate


def write_preferences(profile, proxy_port):
    """Set the proxy before Firefox starts, so that it also covers its own requests."""
    preferences = {
        "network.proxy.type": 1,
        "network.proxy.http": "127.0.0.1",
        "network.proxy.http_port": proxy_port,
        "network.proxy.ssl": "127.0.0.1",
        "network.proxy.ssl_port": proxy_port,
        "network.proxy.failover_direct": False,
        "network.proxy.allow_bypass": False,
        "network.dns.forceResolve": "127.0.0.1",
    }
    lines = [
        f'user_pref("{name}", {json.dumps(value)});\n'
        for name, value in preferences.items()
    ]
    (profile / "user.js").write_text("".join(lines), "utf-8")
