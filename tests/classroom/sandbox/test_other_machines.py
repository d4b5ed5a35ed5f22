"""On restricted systems, the sandbox either works or fails early with advice."""

import os
import platform
import re
import shlex
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from p2pkit.classroom.grading.running import confine
from p2pkit.classroom.grading.running.visible import why_not_visible
from p2pkit.classroom.sandbox import isolation
from p2pkit.classroom.sandbox.child import Cell
from p2pkit.classroom.sandbox.sandbox import (
    Sandbox,
    SandboxSubject,
    SandboxUnavailable,
    require_isolation,
    why_no_sandbox,
)
from tests.support.sandbox import needs_sandbox

IN_A_CONTAINER = """
import ctypes, platform, struct
from p2pkit.classroom.sandbox import isolation
from p2pkit.classroom.sandbox.sandbox import why_no_sandbox

# As container runtimes have it: personality may be asked, and not be changed.
number = {"x86_64": 135, "aarch64": 92}[platform.machine()]
program = b"".join(struct.pack("HBBI", *one) for one in [
    (isolation.LOAD_WORD, 0, 0, isolation.SYSCALL_OFFSET),
    (isolation.JUMP_IF_EQUAL, 0, 3, number),
    (isolation.LOAD_WORD, 0, 0, isolation.ARGS_OFFSET),
    (isolation.JUMP_IF_EQUAL, 1, 0, 0xFFFFFFFF),
    (isolation.RETURN, 0, 0, isolation.REFUSE),
    (isolation.RETURN, 0, 0, isolation.ALLOW),
])
text = ctypes.create_string_buffer(program)
head = struct.pack("HxxxxxxP", len(program) // 8, ctypes.addressof(text))
libc = ctypes.CDLL(None)
assert libc.prctl(isolation.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0
mode = isolation.SECCOMP_MODE_FILTER
assert libc.prctl(isolation.PR_SET_SECCOMP, mode, head, 0, 0) == 0
assert libc.personality(0x0040000) == -1
print([why_no_sandbox()])
"""


@needs_sandbox
@pytest.mark.slow
def test_sandbox_works_in_a_container_that_enforces_aslr() -> None:
    run = subprocess.run(
        [sys.executable, "-c", IN_A_CONTAINER],
        capture_output=True,
        text=True,
        check=True,
    )

    assert run.stdout == "['']\n"


@pytest.mark.skipif(sys.platform != "linux", reason="Linux alone has namespaces")
@pytest.mark.parametrize("trust", [False, True])
def test_kernel_runs_without_namespaces_only_if_trusted(
    tmp_path: Path, trust: bool
) -> None:
    write = "open('ran', 'w').close()"

    subprocess.run(
        confine.command_for([sys.executable, "-c", write], trust=trust),
        cwd=tmp_path,
        check=True,
        env=os.environ | {"P2PKIT_WITHOUT": "namespaces"},
    )

    there = (tmp_path / confine.WALLS_FILE).read_text().splitlines()
    assert confine.NETWORK not in there
    assert (tmp_path / "ran").exists() == trust


@pytest.mark.parametrize(
    ("system", "trust", "advice"),
    [("Windows", False, False), ("Windows", True, False), ("Darwin", False, True)],
)
def test_unsupported_os_is_rejected_with_os_specific_advice(
    monkeypatch: pytest.MonkeyPatch, system: str, trust: bool, advice: bool
) -> None:
    monkeypatch.setattr(platform, "system", lambda: system)

    with pytest.raises(SandboxUnavailable, match=f"this is {system}") as caught:
        require_isolation(trust)

    assert ("--trust" in str(caught.value)) == advice


@pytest.mark.slow
def test_availability_check_works_without_the_resource_module() -> None:
    code = (
        "import sys; sys.modules['resource'] = None\n"
        "import platform; platform.system = lambda: 'Windows'\n"
        "from p2pkit.classroom.grading import class_statistics\n"
        "from p2pkit.classroom.sandbox.isolation import why_no_seccomp; "
        "print(why_no_seccomp())"
    )

    run = subprocess.run(
        [sys.executable, "-c", code], capture_output=True, text=True, check=True
    )

    assert run.stdout == "the sandbox needs Linux, and this is Windows\n"
    assert (
        isolation.why_no_seccomp() != run.stdout.strip()
        or platform.system() == "Windows"
    )


TABLE_WORK = """0
table = pandas.DataFrame({"node": ["a", "b", "a"], "way": [0, 0, 1], "n": [1, 2, 3]})
table.describe(), table.to_string(), table.to_dict("records"), table.to_csv()
table.pivot_table(index="node", columns="way", values="n"), table["n"].rolling(2).sum()
totals = table.groupby("node")["n"].agg(["sum", "size"]).reset_index()
answer = int(table.merge(totals).query("n != 2")["sum"].sum() + table["n"].min())"""


@needs_sandbox
@pytest.mark.parametrize(
    ("module", "code", "expected"),
    [
        ("numpy", "float(numpy.median(numpy.unique([1.0, 2.0, 2.0])))", 1.5),
        ("pandas", TABLE_WORK, 9),
        ("math", "(1 << 40000) // (1 << 20000) == 1 << 20000", True),
        ("difflib", "list(difflib.unified_diff(['a'], ['b']))[-1]", "+b"),
    ],
)
@pytest.mark.slow
def test_allowed_libraries_find_their_lazy_imports(module, code, expected):
    with Sandbox([module]) as sandbox:
        sandbox.load([Cell(1, "a cell", f"import {module}\nanswer = {code}")])

        assert SandboxSubject(sandbox).value("answer") == expected


@needs_sandbox
@pytest.mark.slow
def test_grading_works_with_a_python_that_needs_the_library_path(tmp_path, monkeypatch):
    if why := why_not_visible():
        pytest.skip(why)
    python = tmp_path / "python"
    start = f'exec {shlex.quote(sys.executable)} "$@"'
    python.write_text(f'#!/bin/sh\n[ "$LD_LIBRARY_PATH" ] && {start}\n')
    python.chmod(0o755)
    monkeypatch.setenv("LD_LIBRARY_PATH", str(tmp_path), prepend=os.pathsep)
    monkeypatch.setattr(sys, "executable", str(python))

    assert (why_no_sandbox(), why_not_visible()) == ("", "")


@pytest.mark.slow
@pytest.mark.skipif(not confine.landlock_version(), reason="needs Landlock")
@pytest.mark.parametrize(
    ("root", "name", "is_readable"),
    [
        ("site-packages", "site-packages/dependency.py", True),
        ("clone", "clone/solution.py", False),
        ("clone", "lib/libexample.so.8", True),
        ("clone", "lib/secret.txt", False),
    ],
)
def test_kernel_reads_only_dependencies_outside_pythons_prefix(
    tmp_path, monkeypatch, root, name, is_readable
):
    for folder in (root, "lib", "place"):
        (tmp_path / folder).mkdir()
    (tmp_path / root / "p2pkit").symlink_to(Path(confine.__file__).parents[3])
    (tmp_path / name).touch()
    monkeypatch.setenv("PYTHONPATH", str(tmp_path / root))
    monkeypatch.setenv("LD_LIBRARY_PATH", str(tmp_path / "lib"), prepend=os.pathsep)
    read = [sys.executable, "-c", f"open({str(tmp_path / name)!r}).close()"]

    run = subprocess.run(
        confine.command_for(read, trust=True),
        cwd=tmp_path / "place",
        capture_output=True,
    )

    assert (run.returncode == 0) == is_readable
    assert is_readable or re.search(rb"(Permission|FileNotFound)Error", run.stderr)


@needs_sandbox
@pytest.mark.slow
@pytest.mark.parametrize(
    ("code", "works"),
    [
        ("socket.socket(socket.AF_UNIX).connect('{0}/mock')", False),
        ("os.chmod('{0}/secret', 0o644)", False),
        ("os.chmod('{0}/site-packages/module.py', 0o644)", False),
        # mount_setattr, to make the mount writable again
        ("assert not ctypes.CDLL(None).syscall(442, -1, b'{0}/site-packages', 0, "
         "struct.pack('4Q', 0, 1, 0, 0), 32)", False),
        ("open('{0}/link/site-packages/module.py').close()", True),
        ("open('/tmp/scratch', 'w').close(); open('/dev/shm/scratch', 'w')", True),
        ("open('{0}/site-packages/new.py', 'w')", False),
        ("open('own', 'w').close(); os.chmod('own', 0o600)", True),
    ],
)  # fmt: skip
def test_kernel_has_no_effect_outside_its_folder(tmp_path, monkeypatch, code, works):
    if why := why_not_visible():
        pytest.skip(why)
    for name in ("site-packages", "place"):
        (tmp_path / name).mkdir()
    for name in ("secret", "site-packages/module.py"):
        (tmp_path / name).touch(0o600)
    (tmp_path / "link").symlink_to(f"../{tmp_path.name}")
    monkeypatch.setenv("PYTHONPATH", str(tmp_path / "link/site-packages"))
    monkeypatch.chdir(tmp_path)
    code = f"import ctypes, os, socket, struct; print('ran'); {code.format(tmp_path)}"

    with socket.socket(socket.AF_UNIX) as mock:
        mock.bind("mock")
        mock.listen()
        command = confine.command_for([sys.executable, "-c", code])
        run = subprocess.run(command, cwd="place", capture_output=True)

    assert (run.stdout, run.returncode == 0) == (b"ran\n", works)


LEAVES_NO_ORPHAN = """
import ctypes, psutil
from tests.support.sandbox import sandbox_of
ctypes.CDLL(None).prctl(36, 1, 0, 0, 0)  # adopt orphans, as process 1 does
with sandbox_of("x = 1") as sandbox:
    for knows_checks in (False, True):
        sandbox.child(knows_checks=knows_checks).ask(0.0, "value", "x")
print(psutil.Process().children())
"""


@needs_sandbox
@pytest.mark.slow
def test_sandbox_leaves_no_process_for_a_containers_first_one_to_reap():
    run = subprocess.run([sys.executable, "-c", LEAVES_NO_ORPHAN], capture_output=True)

    assert run.stdout == b"[]\n"
