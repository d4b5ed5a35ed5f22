"""If a private network is denied, the error says what to change."""

import errno
import pickle
from pathlib import Path

import pytest

from p2pkit.cluster.processes import private
from p2pkit.cluster.processes.private import STEP_ID_MAPS, UNSHARE, NetworkRefused

APPARMOR = "kernel/apparmor_restrict_unprivileged_userns"
DEBIAN = "kernel/unprivileged_userns_clone"


@pytest.fixture
def settings(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A temporary folder that replaces the kernel's sysctl settings."""
    (tmp_path / "kernel").mkdir()
    monkeypatch.setattr(private, "_SETTINGS", tmp_path)
    return tmp_path


@pytest.mark.parametrize(
    ("step", "number", "setting", "advice"),
    [
        (STEP_ID_MAPS, errno.EPERM, APPARMOR, f"{APPARMOR.replace('/', '.')}=0"),
        (UNSHARE, errno.EACCES, APPARMOR, "AppArmor restricts user namespaces"),
        (UNSHARE, errno.EPERM, APPARMOR, "--security-opt seccomp=unconfined"),
        (STEP_ID_MAPS, errno.EPERM, "", "run as a user other than root"),
        (UNSHARE, errno.EPERM, DEBIAN, f"{DEBIAN.replace('/', '.')}=1"),
        (UNSHARE, errno.EPERM, "", "docker run --security-opt seccomp=unconfined"),
        (UNSHARE, errno.ENOSPC, "", "user.max_user_namespaces=15000"),
        (UNSHARE, errno.EINVAL, "", "has threads, or the kernel has no user"),
        (UNSHARE, errno.ENOSYS, "", "It takes Linux"),
    ],
)
def test_each_namespace_setup_failure_gives_specific_advice(
    settings: Path, step: str, number: int, setting: str, advice: str
) -> None:
    if setting:
        (settings / setting).write_text("1\n" if setting == APPARMOR else "0\n")

    refusal = NetworkRefused(step, number)

    assert advice in str(refusal)
    assert f"at the step {step!r}" in str(refusal)
    assert str(refusal).endswith('Or use network="host", the default')


def test_network_refused_error_survives_pickling() -> None:
    refusal = NetworkRefused(UNSHARE, errno.EPERM)

    copy = pickle.loads(pickle.dumps(refusal))

    assert (copy.step, copy.number, str(copy)) == (UNSHARE, errno.EPERM, str(refusal))
