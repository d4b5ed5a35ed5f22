"""A rack: several emulated machines, each with an IP address and a Dask worker.

Each machine is a network namespace with a veth link to one bridge, on which this
process and the scheduler listen. All of it lives in a private network, which needs no
privileges and has no route out. ``p2pkit rack`` runs a program there.
"""

import os
import shutil
import signal
import subprocess
import sys
import tempfile
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import NoReturn, Self

from p2pkit.cluster.machines.dask import DaskLauncher
from p2pkit.cluster.processes import namespaces, private
from p2pkit.cluster.processes.keeper import die_with_parent
from p2pkit.cluster.processes.namespaces import in_namespace, run_ip
from p2pkit.core import P2PError, SpawnFailed
from p2pkit.core.driver import command
from p2pkit.core.errors import close_on_error
from p2pkit.runtime.debuggers import undebugged_children

SWITCH_IP = "10.77.0.254"
SCHEDULER = f"tcp://{SWITCH_IP}:8786"

START_TIMEOUT_S = 120.0
"""Timeout for starting Dask, which needs about one CPU second per machine."""


class Rack:
    """Machines 0, 1, ... at 10.77.0.1, 10.77.0.2, ...; a context manager.

    Call `enter_private_network` first. `ips` holds the address of each
    machine, `workers` the process of its worker, and `folder` their files.
    """

    def __init__(self, machines: int) -> None:
        self.ips = [f"10.77.0.{number + 1}" for number in range(machines)]
        self.workers: dict[int, subprocess.Popen[bytes]] = {}
        self._cleanup = ExitStack()

    def __enter__(self) -> Self:
        with close_on_error(self._cleanup):
            self._build()
            DaskLauncher(
                SCHEDULER, workers=len(self.ips), timeout_s=START_TIMEOUT_S
            ).connect().close()
        return self

    def __exit__(self, *error: object) -> None:
        self._cleanup.close()

    def start_worker(self, machine: int) -> None:
        """Start a machine's worker, initially or after it was killed."""
        with in_namespace(self._machines[machine]):
            self.workers[machine] = self._start_dask(
                "worker",
                SCHEDULER,
                "--host",
                self.ips[machine],
                "--nthreads",
                "1",
                "--no-nanny",
            )

    def _build(self) -> None:
        if not namespaces.is_in_private_network():
            reason = "a rack is built in a private network: use p2pkit rack"
            raise SpawnFailed(reason)  # as root, it would reconfigure the real network
        folder = tempfile.TemporaryDirectory(prefix="rack-", ignore_cleanup_errors=True)
        self.folder = Path(self._cleanup.enter_context(folder))
        self._machines = [namespaces.new_namespace() for _ in self.ips]
        run_ip(
            # Without its own MAC address, a bridge takes that of one of its ports.
            "link add switch address 02:00:00:00:00:01 up type bridge",
            f"address add {SWITCH_IP}/24 dev switch",
        )
        self._start_dask("scheduler", "--host", SCHEDULER)
        for machine, ip in enumerate(self.ips):
            there = self._machines[machine]
            run_ip(
                f"link add cable{machine} type veth peer name eth0 netns {there}",
                f"link set cable{machine} master switch up",
            )
            with in_namespace(there):
                address = f"address add {ip}/24 dev eth0"
                run_ip(address, "link set eth0 up", "link set lo up")
            self.start_worker(machine)

    @undebugged_children()
    def _start_dask(self, program: str, *arguments: str) -> subprocess.Popen[bytes]:
        module = f"distributed.cli.dask_{program}"
        settings = {
            "DASK_TEMPORARY_DIRECTORY": str(self.folder),
            "DASK_LOGGING__DISTRIBUTED": "error",
            # Uses CPU while idle
            "DASK_DISTRIBUTED__WORKER__PROFILE__ENABLED": "False",
        }
        process = subprocess.Popen(
            [sys.executable, "-P", "-m", module, *arguments, "--no-dashboard"],
            env=os.environ | settings,
            stdin=subprocess.DEVNULL,
            start_new_session=True,  # Ctrl-C is meant for the user's program
            preexec_fn=partial(die_with_parent, os.getpid()),
        )
        self._cleanup.enter_context(process)
        self._cleanup.callback(process.kill)
        return process


def exec_in_rack(machines: int, argv: list[str]) -> NoReturn:
    """Exec `main` in a new interpreter: a threaded one cannot enter a namespace."""
    if shutil.which(argv[0]) is None:
        reason = f"there is no program {argv[0]}: say one such as python mine.py"
        raise SpawnFailed(reason)
    os.execv(sys.executable, [*command(__name__), str(machines), *argv])


def main() -> None:
    """Build a rack of ``argv[1]`` machines, and run the rest of ``argv`` in it."""
    machines, *argv = sys.argv[1:]
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    try:
        private.enter_private_network()
        with Rack(int(machines)):
            signal.signal(signal.SIGINT, lambda *_: None)  # the program receives it too
            env = os.environ | {"DASK_SCHEDULER_ADDRESS": SCHEDULER}
            status = subprocess.call(argv, env=env)
    except (P2PError, OSError) as error:
        sys.exit(str(error))
    except KeyboardInterrupt:
        status = -signal.SIGINT
    sys.exit(status if status >= 0 else 128 - status)
