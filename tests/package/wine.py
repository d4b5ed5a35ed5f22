"""A Windows Python under Wine, on a network that has only loopback."""

import shutil
import subprocess
import sys
from pathlib import Path

from tests.cluster.room import machine
from tests.package.environments import CONSTRAINTS, ENVIRONMENT, git, run

PYTHON_VERSION = "3.14"  # the oldest
LINKER = "x86_64-w64-mingw32-ld"
PROGRAMS = {
    "wine": "Debian's wine and wine64",
    LINKER: "Debian's binutils-mingw-w64-x86-64",
    "ip": "Debian's iproute2",
    "micromamba": "micromamba",
}

# Wine's server owns the sockets, so it starts and ends inside the namespace.
NAMESPACE = ["unshare", "--map-current-user", "--keep-caps", "--net"]
SESSION = 'ip link set lo up; wine "$@"; status=$?; wineserver -k; exit $status'
# Wine 8 can hand Python only pipes as standard streams.
PIPED_SESSION = f"{{ ({SESSION}) 2>&1 >&3 | cat >&2; }} 3>&1"
SETTINGS = {
    "LANG": "C.UTF-8",
    "WINEDEBUG": "-all",
    "WINEPATH": r"C:\Python;C:\Python\Library\bin",
    # No Mono, Gecko or menu entries. conda-forge ships Microsoft's own C and C++
    # libraries; with Wine's, C++ code can miss the notifications of its threads.
    "WINEDLLOVERRIDES": "mscoree=;mshtml=;winemenubuilder.exe=;ucrtbase,msvcp140=n,b",
}

# Wheels built with Rust import ProcessPrng, which Wine 8 has under an older name.
PRNG_LIBRARY = """
LIBRARY bcryptprimitives.dll
EXPORTS
ProcessPrng=advapi32.SystemFunction036
"""


class Wine:
    """A Windows machine in `folder`, with a clone of the repository."""

    def __init__(self, folder: Path) -> None:
        self.prefix = folder / "prefix"
        self.drive = self.prefix / "drive_c"
        self.clone = self.drive / "My Course" / "p2pkit"
        self.python = self.clone / ".venv/Scripts/python.exe"

    def run(self, *command, cwd=None, **variables) -> str:
        """Return the output of a Windows program, which must succeed."""
        prefix = {"WINEPREFIX": str(self.prefix)}
        # Wine 8 can hand Python only pipes as standard streams.
        done = subprocess.run(
            [*NAMESPACE, "sh", "-c", SESSION, "sh", *command],
            cwd=cwd or self.prefix.parent,
            env=ENVIRONMENT | SETTINGS | prefix | variables,
            input="",
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            errors="replace",
        )
        assert done.returncode == 0, done.stdout
        return done.stdout

    def start_machine(self) -> machine.Machine:
        """Start a Windows Python for a room or a guest, in a namespace of its own."""
        python = [self.python, *machine.ARGUMENTS]
        command = [*NAMESPACE, "sh", "-c", PIPED_SESSION, "sh", *python]
        env = ENVIRONMENT | SETTINGS | {"WINEPREFIX": str(self.prefix)}
        return machine.Machine(command, env, self.clone)

    def install_windows(self) -> None:
        """Create Windows 10 with Python in ``C:\\Python``."""
        missing = [what for name, what in PROGRAMS.items() if not shutil.which(name)]
        assert not missing, f"install {', '.join(missing)}"
        self.run("cmd", "/c", "winecfg -v win10")
        exports = self.prefix / "prng.def"
        exports.write_text(PRNG_LIBRARY)
        library = self.drive / "windows/system32/bcryptprimitives.dll"
        run(LINKER, "-shared", "-e", "0", "-o", library, exports)

        create = ["micromamba", "create", "-qy", "--no-pyc", "-c", "conda-forge"]
        target = ["--platform", "win-64", "-p", self.drive / "Python"]
        run(*create, *target, f"python={PYTHON_VERSION}", CONDA_OVERRIDE_WIN="10")
        # Wine 8 lacks CopyFile2; without it, shutil copies by itself.
        module = self.drive / "Python/Lib/shutil.py"
        source = module.read_bytes()
        module.unlink()  # it is a hard link into micromamba's cache
        module.write_bytes(source.replace(b'hasattr(_winapi, "CopyFile2")', b"False"))
        # Its WMI is incomplete; without the module, platform asks the registry.
        (self.drive / "Python/DLLs/_wmi.pyd").unlink()

    def download_wheels(self, uv) -> None:
        """Put into ``C:\\wheels`` what pip would fetch, since Wine has no network."""
        tools = self.drive / "tools.txt"
        tools.write_text("hatchling\neditables\npytest-timeout\n")
        wanted = ["pyproject.toml", "--extra=student", tools, "-c", CONSTRAINTS]
        version = ["--python-version", PYTHON_VERSION, "--only-binary=:all:"]
        resolved = self.drive / "resolved.txt"
        resolved.write_text(
            uv("pip", "compile", *wanted, *version, "--python-platform=windows")
        )
        download = [sys.executable, "-m", "pip", "download", "-q", "--no-deps"]
        target = ["--platform=win_amd64", "--dest", self.drive / "wheels"]
        run(*download, *version, *target, "-r", resolved)

    def install_p2pkit(self, repository: Path) -> None:
        """Follow the steps of docs/install.md."""
        # Git for Windows converts line ends by default.
        git(repository, "clone", "-c", "core.autocrlf=true", ".", self.clone)
        self.run(r"C:\Python\python.exe", "-m", "venv", ".venv", cwd=self.clone)
        self.pip_install("-e", ".[student]")
        # scapy binds, but here never calls, a function that Wine 8 lacks.
        sspi = self.clone / ".venv/Lib/site-packages/scapy/arch/windows/sspi.py"
        lacking = b"secur32.SspiGetTargetHostName"
        present = b"secur32.SspiZeroAuthIdentity"
        sspi.write_bytes(sspi.read_bytes().replace(lacking, present))

    def pip_install(self, *requirements: str) -> None:
        self.run(
            *(self.python, "-m", "pip", "install", "-c", "constraints.txt"),
            *requirements,
            cwd=self.clone,
            PIP_NO_INDEX="1",
            PIP_FIND_LINKS=r"C:\wheels",
            PIP_NO_COMPILE="0",  # pip reads this one as the value of --compile
        )
