"""The markers of tests that run external servers."""

import shutil

import pytest

from tests.support.private_network import needs_private_network

SERVER_MARKS = [
    pytest.mark.sockets,
    needs_private_network,
    pytest.mark.skipif(not shutil.which("ip"), reason="needs the program ip"),
]
