"""Hypothesis strategies for Gnutella's binary messages."""

from hypothesis import strategies as st

from p2pkit.protocols.gnutella import messages as m

GUIDS = st.binary(min_size=16, max_size=16)
BYTE, SHORT, WORD = (
    st.integers(0, 255),
    st.integers(0, 65_535),
    st.integers(0, 2**32 - 1),
)
ADDRESSES = st.tuples(st.ip_addresses(v=4).map(str), SHORT)
BLOBS = st.binary(max_size=60)
NAMES = st.text(st.characters(codec="utf-8", exclude_characters="\0"), max_size=20)
NO_ZERO = BLOBS.map(lambda data: data.replace(b"\0", b"\1"))
HEADER = {"guid": GUIDS, "ttl": BYTE, "hops": BYTE}
RESULTS = st.builds(m.Result, WORD, WORD, NAMES, NO_ZERO)
MESSAGES = st.one_of(
    st.builds(m.Ping, **HEADER, ext=BLOBS),
    st.builds(m.Pong, **HEADER, address=ADDRESSES, files=WORD, kbytes=WORD, ext=BLOBS),
    st.builds(m.Bye, **HEADER, code=SHORT, reason=NAMES),
    st.builds(
        m.Push, **HEADER, servent=GUIDS, index=WORD, address=ADDRESSES, ext=BLOBS
    ),
    st.builds(m.Query, **HEADER, text=NAMES, flags=SHORT, ext=BLOBS),
    st.builds(
        m.QueryHit,
        **HEADER,
        address=ADDRESSES,
        servent=GUIDS,
        speed=WORD,
        results=st.lists(RESULTS, max_size=5).map(tuple),
        trailer=BLOBS,
    ),
    st.builds(
        m.Vendor,
        **HEADER,
        vendor=st.binary(min_size=4, max_size=4),
        selector=SHORT,
        version=SHORT,
        data=BLOBS,
        is_standard=st.booleans(),
    ),
    st.builds(m.Other, **HEADER, kind=st.integers(0x90, 0xFF), payload=BLOBS),
)
