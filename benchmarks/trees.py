"""Run this checkout's benchmarks with the package of another commit."""

import compileall
import io
import os
import subprocess
import sys
import zipfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

ROOT = Path(__file__).parents[1]


@contextmanager
def exported(commit: str) -> Iterator[Path]:
    """Yield a folder with the package and the labs of a commit."""
    command = ["git", "archive", "--format=zip", commit, "p2pkit", "labs"]
    done = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, check=False)
    if done.returncode:
        sys.exit(f"cannot export {commit}: check its name, or fetch the full history")
    with TemporaryDirectory() as folder:
        zipfile.ZipFile(io.BytesIO(done.stdout)).extractall(folder)
        yield Path(folder)


def output_in(tree: Path, module: str, *arguments: str) -> str:
    """Run one of this checkout's benchmarks with the package in `tree`."""
    compileall.compile_dir(tree / "p2pkit", quiet=1)  # or each process would compile it
    command = [sys.executable, "-m", f"benchmarks.{module}", *arguments]
    env = os.environ | {"PYTHONPATH": f"{tree}{os.pathsep}{ROOT}"}
    return subprocess.check_output(command, cwd=tree, env=env, text=True)
