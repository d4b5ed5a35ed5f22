"""Classifies KRPC messages and matches responses to queries, without decoding.

Keys of a bencoded dictionary are sorted, so every message ends with its kind
(``1:y1:qe``), preceded by the transaction id and, in a query, by the method. Nothing
else is examined: validating the fields requires a full decode.

Source: BEP 5. Types are those of `protocols.kademlia.messages`.
"""

import numpy as np
from numpy.typing import NDArray

from p2pkit.observe.capture.byte_slices import ByteSlices
from p2pkit.observe.capture.files import Ints, Mask, chunks
from p2pkit.observe.capture.wires.types import UNKNOWN, Types
from p2pkit.observe.capture.wires.wire import Wire

METHODS = {
    b"1:q9:find_node": "FindNode",
    b"1:q4:ping": "Ping",
    b"1:q3:get": "Get",
    b"1:q3:put": "Put",
    b"1:q9:get_peers": "GetPeers",
    b"1:q13:announce_peer": "AnnouncePeer",
    b"1:q17:sample_infohashes": "SampleInfohashes",
}
REPLY = "Reply"
ERROR = "Error"
NAMES = (*METHODS.values(), REPLY, ERROR)

TID_BYTES = (4, 2, 1, 3, *range(5, 33))
"""Lengths of transaction ids, the usual ones first."""

MAX_TID_BYTES = 20
"""Maximum bytes of a transaction id used to match responses to queries."""

READ_ONLY = b"2:roi1e"


def detect(payload: ByteSlices) -> Mask:
    """Return a mask of the payloads that may be KRPC."""
    kind = payload.byte(payload.length - 2)
    is_kind = (kind == ord("q")) | (kind == ord("r")) | (kind == ord("e"))
    is_krpc: Mask = payload.starts_with(b"d") & is_kind
    where = np.flatnonzero(is_krpc)
    some = payload[where]
    is_krpc[where] = some.has(some.length - 7, b"1:y1:") & some.ends_with(b"e")
    return is_krpc


def types(payload: ByteSlices) -> Types:
    """Return the type of each message; unknown for a query with an unknown method.

    Examples
    --------
    >>> ping = b"d1:ad2:id20:%b" % bytes(20) + b"e1:q4:ping1:t2:aa1:y1:qe"
    >>> types(ByteSlices.of([ping, b"spam"])).codes.tolist(), NAMES[1]
    ([1, -1], 'Ping')
    """
    message_types = Types.unknown(len(payload), NAMES)
    kind = np.where(detect(payload), payload.byte(payload.length - 2), 0)
    message_types.codes[kind == ord("r")] = NAMES.index(REPLY)
    message_types.codes[kind == ord("e")] = NAMES.index(ERROR)
    asked = np.flatnonzero(kind == ord("q"))
    queries = payload[asked]
    message_types.codes[asked] = _methods(queries, _tids(queries)[0])
    return message_types


def _methods(queries: ByteSlices, end: Ints) -> Ints:
    """Return the code of each query's method, which ends where its next key begins."""
    end = np.where(queries.has(end - len(READ_ONLY), READ_ONLY), end - 7, end)
    codes = np.full(len(queries), UNKNOWN, np.int64)
    for code, method in enumerate(METHODS):
        left = np.flatnonzero((codes == UNKNOWN) & (end > 0))
        if len(left):
            some = queries[left]
            codes[left[some.has(end[left] - len(method), method)]] = code
    return codes


def _tids(payload: ByteSlices) -> tuple[Ints, Ints]:
    """Return the offset of each transaction id's key, and the id's length.

    The offset is -1 if there is none. A version may follow the id: ``1:v4:LT01``.
    """
    end = payload.length - 7
    end = np.where(payload.has(end - 9, b"1:v4:"), end - 9, end)
    begin = np.full(len(payload), -1, np.int64)
    length = np.zeros(len(payload), np.int64)
    for size in TID_BYTES:
        left = np.flatnonzero(begin < 0)
        if not len(left):
            break
        key = b"1:t%d:" % size
        offset = end[left] - size - len(key)
        mine = left[payload[left].has(offset, key)]
        begin[mine] = end[mine] - size - len(key)
        length[mine] = size
    return begin, length


def keys(payload: ByteSlices, source: Ints, destination: Ints) -> NDArray[np.uint64]:
    """Return a key for each message that a query and its response share.

    It hashes the transaction id and both endpoints; `source` must be the querying node,
    also for a response. The key is 0 if there is no transaction id.
    """
    key = source.astype(np.uint64) << np.uint64(32)
    key ^= destination.astype(np.uint64)
    for some in chunks(len(payload)):
        has_tid = _mix_tids(payload[some], key[some])
        key[some][~has_tid] = 0
    return key


def match_queries(key: NDArray[np.uint64], is_answer: Mask) -> Ints:
    """Return the index of the query that each response or error answers, or -1.

    That is the latest earlier query with the same key. Messages must be in time order.
    """
    order = np.argsort(key, kind="stable")
    places = np.arange(len(order))
    last = np.maximum.accumulate(np.where(is_answer[order], -1, places))
    fits = (last >= 0) & (key[order[last]] == key[order]) & is_answer[order]
    query_indices = np.full(len(key), -1, np.int64)
    query_indices[order[fits]] = order[last[fits]]
    query_indices[key == 0] = -1
    return query_indices


def _mix_tids(payload: ByteSlices, key: NDArray[np.uint64]) -> Mask:
    """Mix the transaction ids into the keys, and return which have one.

    Equal keys stay equal; different ones rarely collide.
    """
    begin, length = _tids(payload)
    tids = payload.texts(begin + 5 + (length > 9), length, MAX_TID_BYTES)
    for column in tids.view("<u4").reshape(-1, MAX_TID_BYTES // 4).T:
        key ^= column
        key *= np.uint64(0x9E3779B97F4A7C15)
        key ^= key >> np.uint64(29)
    return np.asarray(begin >= 0)


WIRE = Wire("krpc", look=types, mark=detect, begins=b"d")
