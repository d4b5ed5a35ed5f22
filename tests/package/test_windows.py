"""The kit installs and works on a Windows Python, under Wine: `make windows-test`."""

import pytest

from tests.package.wine import Wine


@pytest.mark.installs
@pytest.mark.thorough
@pytest.mark.timeout(3600)
def test_the_short_list_passes_after_a_students_install(repository, uv, tmp_path):
    wine = Wine(tmp_path)
    wine.install_windows()
    wine.download_wheels(uv)
    wine.install_p2pkit(repository)

    tests = ["@tests/package/short_list.txt", "tests/net/test_network.py"]
    tests += ["-k", "not non_local_address"]  # Wine binds it
    report = wine.run(wine.python, "-m", "pytest", *tests, cwd=wine.clone)

    print(report)  # noqa: T201
