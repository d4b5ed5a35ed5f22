"""The JupyterHub configuration in docs/hosting.md."""

import re

import pytest

from tests.repository import tree


@pytest.mark.slow
def test_terminals_start_no_login_shell_which_would_reset_the_path() -> None:
    from jupyter_server.serverapp import ServerApp
    from traitlets.config import Config

    page = (tree.ROOT / "docs" / "hosting.md").read_text("utf-8")
    (source,) = re.findall(r"```\n(c\.JupyterHub.*?)```", page, re.DOTALL)
    hub = Config()
    exec(source, {"c": hub})
    server = ServerApp()
    server.parse_command_line(hub.Spawner.args)
    assert server.terminado_settings.get("shell_command") == "bash"
