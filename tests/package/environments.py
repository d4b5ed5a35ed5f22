"""Helpers that install p2pkit into new environments, and use it there."""

import os
import re
import subprocess
import sys
from urllib.request import ProxyHandler, build_opener

from tests.repository import tree

CONSTRAINTS = tree.ROOT / "constraints.txt"
# Without what points to this checkout; a git hook, for one, sets the GIT_ variables.
INHERITED = ("PYTHON", "PYTEST", "MAKE", "GIT_DIR", "GIT_INDEX_FILE", "GIT_WORK_TREE")
ENVIRONMENT = {k: v for k, v in os.environ.items() if not k.startswith(INHERITED)}


def run(*command, cwd=None, **variables):
    """Return the output of a command, which must succeed."""
    done = subprocess.run(
        command, cwd=cwd, env=ENVIRONMENT | variables, capture_output=True, text=True
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def git(folder, *words):
    """Run git without the user's settings, such as hooks and signing."""
    author = ["-c", "user.name=Ada", "-c", "user.email=ada@example.org"]
    return run("git", *author, *words, cwd=folder, GIT_CONFIG_GLOBAL=os.devnull).strip()


def commit_all(folder):
    """Make a folder a git repository with one commit."""
    git(folder, "init")
    git(folder, "add", "--force", ".")
    git(folder, "commit", "--message", "Add everything")


def pip_install(requirement, folder):
    """Install into a new environment with pinned versions; return its `bin` folder."""
    run(sys.executable, "-m", "venv", "--without-pip", folder)
    pip = [sys.executable, "-m", "pip", "--python", folder / "bin/python", "install"]
    run(*pip, "-q", "--no-compile", "-c", CONSTRAINTS, requirement)
    return folder / "bin"


def write_readme_examples(folder, count):
    """Write the README's first examples to ``example.py``, as one program."""
    readme = (tree.ROOT / "README.md").read_text("utf-8")
    examples = re.findall(r"```python\n(.*?)```", readme, re.S)
    (folder / "example.py").write_text("".join(examples[:count]), "utf-8")


def run_readme_example(programs, folder, count=1):
    """Run the README's first examples in `folder`, and return what they print."""
    write_readme_examples(folder, count)
    return run(programs / "python", "example.py", cwd=folder, BROWSER="true")


def check_demo(programs, folder):
    """Check that `p2pkit demo` serves its page and a frame, and ends without errors."""
    with subprocess.Popen(
        [programs / "p2pkit", "demo", "--no-browser"],
        cwd=folder,
        env=ENVIRONMENT,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    ) as demo:
        try:
            found = (re.search(r"(http://\S+/)(\?token=\S+)", x) for x in demo.stdout)
            address = next(filter(None, found), None)
            assert address, demo.stderr.read()
            opener = build_opener(ProxyHandler({}))
            with opener.open(address[0]) as page:
                assert b"mount(" in page.read()
            with opener.open(f"{address[1]}events{address[2]}") as events:
                assert any(line.startswith(b"data: ") for line in events)
        finally:
            demo.terminate()
            errors = demo.communicate()[1]
    assert demo.returncode == 0, errors
    assert "Traceback" not in errors
