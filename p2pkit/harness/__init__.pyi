from . import evidence
from .aiming import Aim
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
from .contract import check_contract
from .disk import DiskNode
from .mock import OneNode, Said, listed
from .run import (
    Entry,
    Journal,
    Run,
    empty_run,
    play,
    play_on_sockets,
    play_whole,
    require_whole,
    same_again,
    shown,
)
from .scenario import Act, Cut, Fate, NodeAt, ProtocolSpec, Scenario, seed_of, seeds_of
from .search import Nemesis
from .servers.server import Server
from .subject import LocalSubject, NotWritten, StudentError, Subject, plain
from .sweeps import SweepError, sweep
from .sweeps.summary import intervals, plot_intervals
from .trial import Broken, Case, Chaos, Inconclusive, Step, Trial, zipf
from .verdict import (
    Bands,
    Chart,
    Curve,
    Exchange,
    Finding,
    Overlay,
    Picture,
    Rate,
    Verdict,
    apart,
    ask,
    fewest,
    mean_interval,
    ramp,
    share_of,
    try_often,
    wilson,
)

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
    "plot_intervals", "ramp", "read_your_writes", "require_whole", "same_again",
    "seed_of", "seeds_of", "share_of", "shown", "sweep", "try_often", "wilson", "zipf",
]  # fmt: skip
