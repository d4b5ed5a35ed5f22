"""A fault-injection test of eDonkey: crashes, partitions and a corrupt source."""

from typing import Any

from p2pkit.cluster.injection.schedule import Step
from p2pkit.core import Operation
from p2pkit.faults.link import Link, Uniform
from p2pkit.harness.faults.chaos import Chaos
from p2pkit.harness.trials.seeded_bugs import check_each
from p2pkit.harness.trials.trial import Trial
from p2pkit.observe.verdict import Verdict
from p2pkit.systems.edonkey.protocol import Edonkey, link_of

PART_BYTES = 2048
CONTENT = b"".join(bytes([part]) * PART_BYTES for part in range(1, 6))[:-1]
SERVER, SEEDER, CORRUPT, FIREWALLED = range(4)

DOWNLOAD_TIMEOUT_S = 60.0
"""Download timeout; the seeder alone needs 7.5 s to serve three connected peers."""


class TrialPeer(Edonkey):
    """A peer whose methods refer to the one file of the trial."""

    def seed(self, is_intact: bool) -> None:
        """Share the file; unless `is_intact`, serve zeros under its hashes."""
        self.share("file", CONTENT)
        if not is_intact:
            for file in self.files.values():
                file.store.write(0, bytes(len(CONTENT)))

    def get(self) -> Operation[bytes] | None:
        """Download the file, unless this node is the server."""
        link = str(link_of("file", CONTENT, PART_BYTES))
        return None if self.server else self.download(link)


def check_downloads(run: Any) -> Verdict:
    """Check that every peer can download the intact file after the faults end."""
    run[SEEDER].seed(True)  # a crash loses what was shared from memory
    names = [run[i].name for i in range(FIREWALLED, len(run))]
    calls = [(name, "get", ()) for name in names]
    got = run.call_many(calls, timeout_s=DOWNLOAD_TIMEOUT_S, return_errors=True)
    downloads = dict(zip(names, got, strict=True))
    return check_each(
        "all nodes download the correct file", downloads, lambda data: data == CONTENT
    )


TRIAL = Trial(
    TrialPeer,
    {"get": None},
    [check_downloads],
    nodes=6,
    rate_hz=1.0,
    lasts_s=10.0,
    chaos=Chaos(kill=2, cut=2, pause=1, lasts_s=9.0),
    plan=[
        Step(0.0, "call", (SEEDER, "seed", True)),
        Step(0.0, "call", (CORRUPT, "seed", False)),
        Step(0.0, "call", (FIREWALLED, "set_firewalled")),
    ],
    link=Link(latency=Uniform(0.005, 0.05)),
    part_bytes=PART_BYTES,
    max_upload=2.0 * PART_BYTES,
    slots=1,
    retry_s=0.5,
    sources_s=4.0,
)
