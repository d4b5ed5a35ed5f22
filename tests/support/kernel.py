"""A real IPython kernel that runs cells as JupyterLab sends them."""

import ast
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from textwrap import dedent
from typing import Any

import psutil
from jupyter_client.manager import start_new_kernel

ROOT = Path(__file__).parents[2]
TIMEOUT_S = 180


class CellError(Exception):
    """A cell raised; the text is its traceback."""


class Kernel:
    def __init__(self, client: Any) -> None:
        self._client = client
        self.stderr = ""  # of the latest cell

    def run(self, code: str, cell_id: str | None = None) -> str:
        """Run a cell and return what it printed."""
        client, streams, error = self._client, {"stdout": "", "stderr": ""}, ""
        content = {"code": dedent(code), "silent": False, "stop_on_error": False}
        metadata = {"cellId": cell_id} if cell_id else {}
        request = client.session.msg("execute_request", content, metadata=metadata)
        client.shell_channel.send(request)
        while True:
            message = client.get_iopub_msg(timeout=TIMEOUT_S)
            if message["parent_header"].get("msg_id") != request["header"]["msg_id"]:
                continue
            content = message["content"]
            if message["msg_type"] == "stream":
                streams[content["name"]] += content["text"]
            elif message["msg_type"] == "error":
                error = "\n".join(content["traceback"])
            elif content.get("execution_state") == "idle":
                break
        self.stderr = streams["stderr"]
        if error:
            raise CellError(error)
        return streams["stdout"]

    def value(self, expression: str) -> Any:
        """Return the value of an expression, which must print as a literal."""
        return ast.literal_eval(self.run(f"print(repr(({expression})))"))

    @property
    def pid(self) -> int:
        return self.value("__import__('os').getpid()")

    def kill(self) -> None:
        """Kill only the kernel's own process, as a lack of memory would."""
        psutil.Process(self.pid).kill()

    def shut_down(self) -> None:
        """Ask the kernel to exit, as JupyterLab does."""
        self._client.shutdown()


@contextmanager
def started(folder: Path) -> Iterator[Kernel]:
    env = os.environ | {"PYTHONPATH": str(ROOT), "IPYTHONDIR": str(folder / "ipython")}
    manager, client = start_new_kernel(TIMEOUT_S, cwd=str(folder), env=env)
    try:
        kernel = Kernel(client)
        kernel.run("%colors nocolor")
        yield kernel
    finally:
        client.stop_channels()
        manager.shutdown_kernel(now=True)
