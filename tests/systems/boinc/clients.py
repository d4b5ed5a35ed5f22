"""Unmodified BOINC clients and our project server, inside a cluster's network."""

import json
import re
import sys
from pathlib import Path

from p2pkit import Cluster
from p2pkit.systems.boinc.protocol.wire import element

OFFLINE = element(
    "options",
    no_info_fetch=1,
    dont_contact_ref_site=1,
    skip_cpu_benchmarks=1,
    no_gpus=1,
    allow_multiple_clients=1,
    start_delay=0,
    fetch_on_update=1,
    no_priority_change=1,
    ncpus=2,
)
ALWAYS = element(
    "global_preferences", suspend_cpu_usage=0, run_if_user_active=1, run_on_batteries=1
)
COMPLAINT = re.compile(
    r"error|fail|can't|couldn't|invalid|missing|bad |wrong|already|absent|backing|"
    r"unrecognized|overdue|abort|giving up|no 'finished'|old URL",
    re.IGNORECASE,
)
TIMEOUT_S = 150


class Client:
    """A BOINC client with its own data folder."""

    def __init__(self, cluster: Cluster, folder: Path, number: int) -> None:
        self.cluster, self.folder = cluster, folder / f"client{number}"
        self.port = str(31500 + number)
        self.folder.mkdir()
        (self.folder / "cc_config.xml").write_text(element("cc_config", OFFLINE))
        (self.folder / "global_prefs_override.xml").write_text(ALWAYS)
        (self.folder / "gui_rpc_auth.cfg").write_text("test")
        argv = ["boinc", "--dir", str(self.folder), "--gui_rpc_port", self.port]
        self.program = cluster.spawn(argv, cwd=self.folder)

    def boinccmd(self, *words: str) -> str:
        self.program.wait_line("Initialization completed", TIMEOUT_S)
        argv = ["boinccmd", "--host", f"127.0.0.1:{self.port}", "--passwd", "test"]
        command = self.cluster.spawn([*argv, *words], cwd=self.folder)
        assert command.wait(TIMEOUT_S) == 0, command.lines()
        return "\n".join(command.lines())

    def log(self) -> list[str]:
        """Return the client's log lines since initialization."""
        output = "\n".join(self.program.lines())
        return output.partition("Initialization completed")[2].splitlines()

    def complaints(self) -> list[str]:
        return [line for line in self.log() if COMPLAINT.search(line)]


class Server:
    """``p2pkit node boinc`` with a file of jobs."""

    def __init__(self, cluster: Cluster, jobs: Path, listen: str = "127.0.0.1:0"):
        command = [sys.executable, "-m", "p2pkit", "node", "boinc", "--listen", listen]
        self.program = cluster.spawn([*command, "--jobs", str(jobs)])
        self.listen = self.wait("ready")["listen"]
        self.url, self.key = (self.wait("project")[one] for one in ("url", "key"))

    def wait(self, event: str) -> dict:
        return json.loads(self.program.wait_line(f'"event": "{event}"', TIMEOUT_S))

    def events(self, event: str) -> list[dict]:
        lines = self.program.lines()
        return [json.loads(one) for one in lines if f'"event": "{event}"' in one]

    def results(self) -> list:
        lines = Path(self.wait("done")["results"]).read_text().splitlines()
        return [json.loads(line).get("result") for line in lines]
