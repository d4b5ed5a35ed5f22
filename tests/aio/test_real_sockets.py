"""Asyncio nodes on real sockets."""

from typing import Any

import pytest

from p2pkit import Cluster
from tests.aio.asyncio_nodes import Script
from tests.aio.connections import exchange, serve

pytestmark = pytest.mark.sockets


@pytest.mark.slow
@pytest.mark.parametrize("addresses", ["own", "shared"])
@pytest.mark.essential
def test_a_stream_works_between_processes(addresses: Any) -> None:
    options = {"processes": 2, "addresses": addresses, "progress": "none"}
    with Cluster(Script, 2, **options) as cluster:
        cluster[1].run(serve)

        assert cluster[0].run(exchange, 300_000)


def test_no_folder_is_left_behind() -> None:
    with Cluster(Script, 2, processes=2, progress="none") as cluster:
        folders = [one.run(lambda node: node.folder) for one in cluster]
        assert all(one.is_dir() for one in folders)

    assert not any(one.exists() for one in folders)
