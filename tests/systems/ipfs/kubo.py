"""The kubo command line, run in a cluster's private network."""

import json
import os
import shutil
from pathlib import Path

from p2pkit import Cluster

KUBO = shutil.which("ipfs")
TIMEOUT_S = 120


class Kubo:
    """A kubo daemon that dials no peers and stops with the cluster."""

    def __init__(self, cluster: Cluster, repo: Path, port: int = 4001) -> None:
        self.cluster, self.gateway = cluster, ("127.0.0.1", port + 1000)
        self.env = os.environ | {"IPFS_PATH": str(repo), "IPFS_TELEMETRY": "off"}
        self("init", "--empty-repo", "--profile=test")
        config = json.loads((repo / "config").read_text())
        config["Routing"]["Type"] = "none"
        config["Addresses"]["Swarm"] = [listen := f"/ip4/127.0.0.1/tcp/{port}"]
        config["Addresses"]["Gateway"] = f"/ip4/127.0.0.1/tcp/{self.gateway[1]}"
        (repo / "config").write_text(json.dumps(config))
        self.multiaddress = f"{listen}/p2p/{config['Identity']['PeerID']}"
        cluster.spawn([KUBO, "daemon"], env=self.env).wait_line("is ready", TIMEOUT_S)

    def __call__(self, *words: object) -> list[str]:
        """Run ``ipfs`` with these arguments, and return its lines."""
        with self.cluster.spawn([KUBO, *map(str, words)], env=self.env) as command:
            status = command.wait(TIMEOUT_S)
        assert status == 0, command.lines()
        return command.lines()
