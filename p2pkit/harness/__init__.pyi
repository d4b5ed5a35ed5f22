from .checkers import (
    Call,
    Model,
    Register,
    budget,
    converges,
    eventually,
    last_write,
    linearizable,
    monotonic_reads,
    read_your_writes,
)
from .contract.check import check_contract
from .faults.aims import Aim
from .faults.disk import DiskNode
from .faults.nemesis import Nemesis
from .reports import evidence
from .scenarios.comparison import returns, sends
from .scenarios.findings import (
    Bands,
    Chart,
    Curve,
    Exchange,
    Finding,
    Overlay,
    Picture,
    Verdict,
    apart,
    ask,
    ramp,
    share_of,
)
from .scenarios.message_journal import Entry, Journal, shown
from .scenarios.mock_neighbors import OneNode, Said, listed
from .scenarios.plain_values import plain
from .scenarios.runner import (
    Run,
    empty_run,
    play,
    play_on_sockets,
    play_whole,
    require_whole,
    same_again,
)
from .scenarios.scenario import (
    Act,
    Cut,
    Fate,
    NodeAt,
    ProtocolSpec,
    Scenario,
    seed_of,
    seeds_of,
)
from .scenarios.student_code import LocalSubject, Subject
from .scenarios.student_errors import NotWritten, StudentError
from .servers.server import Server
from .support.statistics import Rate, fewest, mean_interval, try_often, wilson
from .sweeps import SweepError, sweep
from .sweeps.plot import plot_intervals
from .sweeps.summary import intervals
from .trials.trial import Broken, Case, Chaos, Inconclusive, Step, Trial, zipf

__all__ = [
    "Act", "Aim", "Bands", "Broken", "Call", "Case", "Chaos", "Chart", "Curve", "Cut",
    "DiskNode",
    "Entry", "Exchange", "Fate", "Finding", "Inconclusive", "Journal", "LocalSubject",
    "Model", "Nemesis", "NodeAt", "NotWritten", "OneNode", "Overlay", "Picture",
    "ProtocolSpec", "Rate", "Register", "Run", "Said", "Scenario", "Server", "Step",
    "StudentError", "Subject", "SweepError", "Trial", "Verdict", "apart", "ask",
    "budget", "check_contract", "converges", "empty_run", "eventually", "evidence",
    "fewest", "intervals", "last_write", "linearizable", "listed", "mean_interval",
    "monotonic_reads", "plain", "play", "play_on_sockets", "play_whole",
    "plot_intervals", "ramp", "read_your_writes", "require_whole", "returns",
    "same_again", "seed_of", "seeds_of", "sends", "share_of", "shown", "sweep",
    "try_often", "wilson", "zipf",
]  # fmt: skip
