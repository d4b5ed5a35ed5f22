"""`read_churn` returns a trace's sessions, or raises an error that names the cause."""

import json
from math import inf

import pandas as pd
import pytest

from p2pkit.core import P2PError
from p2pkit.observe import read_churn

SESSIONS = [("ann", 0, 5), ("ann", 7, 12), ("bob", 2, 9)]
EVENTS = sorted(
    (at, name, up)
    for name, *ends in SESSIONS
    for at, up in zip(ends, (1, 0), strict=True)
)


def events(header, row):
    return "\n".join([header, *(row(*event) for event in EVENTS)])


def event_name(up):
    return "join" if up else "leave"


@pytest.fixture
def read(tmp_path):
    def read(text, **options):
        (tmp_path / "trace").write_text(text, encoding="utf-8")
        return read_churn(tmp_path / "trace", **options)

    return read


@pytest.mark.parametrize(
    "text",
    [
        "ann 0 5\nbob 2 9\nann 7 12",
        "ann 2 0 5 7 12\nbob 1 2 9",
        "peer;join;leave\nann;0,0;5,0\n;;\nbob;2,0;9,0\nann;7,0;12,0",
        "Churn in May\n\nstart_time,stop_time,node_name\n0,5,ann\n2,9,bob\n7,12,ann",
        "Measured in March 2024\nnode start end\nann 0 5\nbob 2 9\nann 7 12",
        "Run 3 of 5 on 2024-03-01\nnode start end\nann 0 5\nbob 2 9\nann 7 12",
        "Exported,2024-03-01,10:00\nnode,start,end\nann,0,5\nbob,2,9\nann,7,12",
        ",node,start,duration\n0,ann,0,5\n1,bob,2,7\n2,ann,7,5",
        "# node start duration\nann 0 5\nbob 2 7\nann 7 5",
        "node,start (ms),duration (s)\nann,0,5\nbob,2000,7\nann,7000,5",
        "ann 0s 5000ms\nbob 2s 9s\nann 7s 0.2min",
        events("", lambda t, n, up: f"{t} {n} {event_name(up)}"),
        events("event,time,node", lambda t, n, up: f"{'Up' if up else 'Down'},{t},{n}"),
        events(
            "time_ms,node,event", lambda t, n, up: f"{t * 1000},{n},{event_name(up)}"
        ),
        events("", lambda t, n, up: f"{1772618400000 + t * 1000} {n} {event_name(up)}"),
        events("t,peer,online", lambda t, n, up: f"{t},{n},{up}"),
        events("t,peer,online", lambda t, n, up: f"{t},{n},{up:.1f}"),
        events("t,peer,offline", lambda t, n, up: f"{t},{n},{not up}"),
        events("", lambda t, n, up: f"2024-05-01T12:00:{t:02}Z {n} {event_name(up)}"),
        events("", lambda t, n, up: f"2024-05-01 12:00:{t:02} {n} {event_name(up)}"),
        events(
            "time node event",
            lambda t, n, u: f"2024-05-01 12:00:{t:02} {n} {event_name(u)}",
        ),
        events(
            "date,time,peer,event",
            lambda t, n, u: f"2024-05-01,12:00:{t:02},{n},{event_name(u)}",
        ),
        events(
            "id,timestamp,peer,event",
            lambda t, n, u: f"{t},2024-05-01T12:00:{t:02},{n},{event_name(u)}",
        ),
        json.dumps(
            [{"time": t, "node": n, "event": event_name(up)} for t, n, up in EVENTS]
        ),
    ],
)
def test_every_input_format_gives_the_same_sessions(read, text):
    assert sorted(read(text).sessions) == SESSIONS


def test_distinguishes_numeric_node_ids_from_times(read):
    trace = read("1 0 join\n1 50 leave\n2 10 join\n2 70 leave")

    assert trace.sessions == (("1", 0, 50), ("2", 10, 70))


@pytest.mark.parametrize("start_s", [0.5, 1, 1.5, 2, 2.5])
@pytest.mark.parametrize("count", [1, 2, 3])
def test_a_start_is_not_taken_for_a_count(read, start_s, count):
    sessions = [("ann", start_s + 10 * n, 5 + 10 * n) for n in range(count)]
    times = " ".join(f"{began_s} {ended_s}" for _, began_s, ended_s in sessions)

    assert list(read(f"ann {times}").sessions) == sessions


def test_session_without_end_time_is_infinite(read):
    assert read("node,start,end\nann,3,").sessions == (("ann", 3, inf),)
    assert read("ann,3,\nbob,2,9").sessions == (("ann", 3, inf), ("bob", 2, 9))


def test_reads_data_frame_with_dates_and_summarizes_it():
    frame = pd.DataFrame(SESSIONS, columns=["peer", "start", "end"])
    for column in ("start", "end"):
        frame[column] = pd.to_datetime(frame[column] + 1.7e9, unit="s")

    trace = read_churn(frame)

    assert sorted(trace.sessions) == SESSIONS
    assert repr(trace) == (
        "<sessions in columns node='peer', start='start', end='end', times as dates: "
        "2 nodes, 3 sessions in 12 s>"
    )


@pytest.mark.parametrize(
    ("text", "options"),
    [
        (
            "ann 0 5\nbob 2 7\nann 7 5",
            {"columns": {"node": 0, "start": 1, "duration": 2}},
        ),
        (
            "a,b,c\n0,5,ann\n2,9,bob\n7,12,ann",
            {"columns": {"node": "c", "start": "a", "end": "b"}},
        ),
        (events("time,node,event", lambda t, n, up: f"{t},{n},{up}"), {"online": 1}),
        ("ann 0 5e9\nbob 2e9 9e9\nann 7e9 12e9", {"unit": "ns"}),
    ],
)
def test_ambiguous_churn_trace_requires_an_explicit_option(read, text, options):
    with pytest.raises(ValueError, match=f"{next(iter(options))}="):
        read(text)

    assert sorted(read(text, **options).sessions) == SESSIONS


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("ann 0 5\nbob 2", "line 2 .* lacks a start or an end"),
        ("ann 0 5\n\nbob x 9", "'x' in line 3 .* is not a time"),
        ("ann 0 50\nann 10 60", "overlap"),
        ("# nothing", "there is no event or session"),
        ("1 a join\n2 a leave\n3 a pause", "whether 'pause' in line 3"),
        ("time,node,event\n01/02/2024,a,join", "'01/02/2024' in line 2 .* not a time"),
        ("node;start;end\na;1,000;2,000", "thousands separator"),
        ("node;start;end\na;10;2.000", "thousands separator"),
        ("node,start,end\na,46085.416678,46085.416770", "spreadsheet's date"),
        ("time,node,event\n#DIV/0!,a,join\n2,a,leave", "'#DIV/0!' in line 2"),
        ("1 ann leave\n2 Ann join", "'ann' and 'Ann' may be the same node"),
        ("# times in ms\n1000 a leave", "mentions 'ms'"),
        ("node,0,1,2,3\na,1,1,0,1", "header without times"),
        ("node from (ms) to (ms)\na 1 2", "more words than the rows"),
        ("a,0,\nb,1,\nnode,start,end\nc,2,4", "line 1 .* a header follows it"),
        ("time,node,event\nms,,\n500,a,join\n900,a,leave", "line 2 .* names no node"),
        ("node,outage_start,outage_end\na,1,2", "describes outages"),
        ("node,start_ms,duration\na,1000,2", "the duration has no unit"),
        ("node,start,end\na,5,2024-05-01", "mixes numbers .* and dates"),
        ("node,start,end\na,1,2\nTotal,1,2", "summary row"),
    ],
)
def test_errors_name_the_file_and_the_cause(read, text, cause):
    with pytest.raises(P2PError, match=f"trace as a churn trace: .*{cause}"):
        read(text)


@pytest.mark.parametrize("origin_s", [0, 1_772_618_400])
def test_a_node_with_a_count_of_zero_is_never_online(read, origin_s):
    times = f"{origin_s} {origin_s + 5}"

    trace = read(f"ann 1 {times}\nbob 0\ncid 1 {times}")

    assert trace.sessions == (("ann", 0, 5), ("bob", 0, 0), ("cid", 0, 5))


@pytest.mark.parametrize(
    "text",
    [
        "ann,0,\nbob,2,9",
        "ann\t0\t\nbob\t2\t9",
        ";ann;0;;;\n;bob;2;9;;",
        '[["ann", 0, null], ["bob", 2, 9]]',
    ],
)
def test_a_start_of_zero_with_an_empty_end_is_no_count(read, text):
    assert read(text).sessions == (("ann", 0, inf), ("bob", 2, 9))


@pytest.mark.parametrize("text", ["ann,0\nbob,2,9", "ann,0,,\nbob,1,2,9"])
def test_a_zero_without_an_end_or_among_counts_is_a_count(read, text):
    assert read(text).sessions == (("ann", 0, 0), ("bob", 2, 9))
