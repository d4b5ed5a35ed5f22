"""Run folders in earlier formats."""

import json

from p2pkit.core import Record
from p2pkit.core.canonical import canonical
from p2pkit.observe import Kept
from p2pkit.observe.calls import Call


def old_run(folder, protocol, events=(), calls=(), version=3):
    """Open a folder in an earlier format, where a struct is a list after its name."""
    about = {"format": version, "protocol": protocol, "seed": 1, "nodes": 1}
    (folder / "run.json").write_text(json.dumps(about))
    records = (canonical(Record(0.0, "n00", one)) for one in events)
    (folder / "trace.msgpack").write_bytes(b"".join(records))
    (folder / "end.msgpack").write_bytes(canonical([None, calls]))
    return Kept(folder)


def old_history(folder, protocol, verb, result, args=()):
    call = Call(0, verb, args, 0.0, 1.0, "ok", result)
    return old_run(folder, protocol, calls=[call], version=2).history
