"""Send the protocols of a test file to hosts as those of a notebook cell are sent.

Otherwise each host imports the file, and with it pytest and whatever else its tests
need: a second or more per cluster for scapy or matplotlib.
"""

import pytest

from p2pkit.cluster.processes.modules import ModulePolicy


@pytest.fixture(scope="module")
def classes_by_value(request):
    """Pickle the classes and functions of this test file by value."""
    is_by_value = ModulePolicy.is_by_value

    def is_this_or_by_value(policy, name):
        return name == request.module.__name__ or is_by_value(policy, name)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(ModulePolicy, "is_by_value", is_this_or_by_value)
        yield
