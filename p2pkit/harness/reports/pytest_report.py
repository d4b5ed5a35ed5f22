"""Add the verdict and the evidence of a trial to pytest's report of a test."""

import shlex
from tempfile import mkdtemp
from zlib import crc32

import pytest

from p2pkit.harness.reports import evidence
from p2pkit.harness.trials.trial import Broken, Inconclusive
from p2pkit.runtime.files import user_path

_MAX_NAME_BYTES = 200  # most file systems allow 255


def extend(
    error: Broken | Inconclusive, item: pytest.Item, report: pytest.TestReport
) -> None:
    """Record a failed or inconclusive trial's outcome, and write its HTML report."""
    outcome = "fails" if isinstance(error, Broken) else "inconclusive"
    item.user_properties.append(("verdict", outcome))
    if error.played is None:
        return
    try:
        chosen_folder = item.config.getoption("--p2pkit-evidence")
        cache = getattr(item.config, "cache", None)  # absent with -p no:cacheprovider
        folder = user_path(
            chosen_folder or (cache.mkdir("p2pkit") if cache else mkdtemp("-p2pkit"))
        )
        folder.mkdir(parents=True, exist_ok=True)
        name = "".join(char if char.isalnum() else "_" for char in item.nodeid)
        if "[" in item.nodeid:  # parameters may be long, or differ only in punctuation
            short = name.encode()[:_MAX_NAME_BYTES].decode(errors="ignore")
            name = f"{short}{crc32(item.nodeid.encode()):08x}"
        page = folder / f"{name}.html"
        known = vars(getattr(item, "module", item)).items()
        called = next((key for key, value in known if value is error.trial), None)
        again = f"pytest {shlex.quote(item.nodeid)}"  # a trial within a test
        if called is not None:
            again = evidence.replay_command(item.path, called, page)
        evidence.save(error.trial, error.played, page, again)
        item.user_properties.append(("evidence", str(page)))
        if error.played.is_partly_shrunk:
            again += f"\n{evidence.shrink_advice(again)}"
        report.sections.append(("evidence", f"Open {page}\n{again}"))
    except OSError as problem:  # pytest would end the session with an internal error
        reason = f"cannot write the report ({problem}): pass --evidence FOLDER"
        report.sections.append(("evidence", reason))
