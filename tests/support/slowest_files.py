"""With ``--durations=N``, report the N slowest files beside the N slowest tests."""

from collections import Counter

import pytest


def pytest_terminal_summary(
    terminalreporter: pytest.TerminalReporter, config: pytest.Config
) -> None:
    if config.option.durations is None:
        return
    seconds_by_file: Counter[str] = Counter()
    for reports in terminalreporter.stats.values():
        for report in reports:
            if isinstance(report, pytest.TestReport):
                seconds_by_file[report.fspath] += report.duration
    slowest = seconds_by_file.most_common(config.option.durations or None)  # 0 is all
    terminalreporter.write_sep("=", f"slowest {len(slowest)} files")
    for path, seconds in slowest:
        terminalreporter.write_line(f"{seconds:.2f}s {path}")
