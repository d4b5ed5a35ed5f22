"""Shared helpers for eDonkey tests: sample messages and node processes."""

import json
import subprocess
import sys
from contextlib import contextmanager

from p2pkit.systems.edonkey.protocol import messages as m

P2PKIT = [sys.executable, "-m", "p2pkit"]


def samples(key):
    """Return one message of each type about the file with this hash."""
    user, at = m.user_hash(7), m.Endpoint.at(("127.1.0.9", 4662))
    file = m.FileInfo(key, at, "Café song.mp3", 2500, "Audio", 2)
    about_file = (m.FileRequest, m.NoFile, m.StatusRequest, m.HashSetRequest)
    return [
        m.Login(user, at),
        m.Hello(user, at, server=at),
        m.HelloAnswer(user, at, server=at),
        m.IdChange(5, 16),
        m.ServerMessage("welcome"),
        m.ServerStatus(1, 2),
        m.GetServerList(),
        m.ServerList((at,)),
        m.OfferFiles((file,)),
        m.Search(m.Operator(0, "song", m.Constraint(b"\2", 1, 9))),
        m.SearchResult((file,)),
        m.GetSources(key, 2500),
        m.FoundSources(key, (at,)),
        m.CallbackRequest(1),
        m.CallbackRequested(at),
        m.CallbackFailed(),
        *[kind(key) for kind in about_file],
        m.FileName(key, "song.mp3"),
        m.FileStatus(key, 3, b"\5"),
        m.HashSet(key, (key, key, key)),
        m.SlotRequest(key),
        m.SlotGiven(),
        m.RequestParts(key, ((0, 100), (100, 200))),
        m.SendingPart(key, 0, 3, b"abc"),
        m.SlotTaken(),
        m.SlotRelease(),
    ]


@contextmanager
def started(*arguments):
    """Run a p2pkit command, and kill it when the context exits."""
    command = [*P2PKIT, *map(str, arguments)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            yield process
        finally:
            process.kill()


def next_event(process, name):
    """Return the next event of this name that a process prints."""
    return next(x for x in map(json.loads, process.stdout) if x["event"] == name)
