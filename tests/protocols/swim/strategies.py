"""Hypothesis strategies for memberlist's messages."""

from hypothesis import strategies as st

from p2pkit.protocols.swim import messages as m

NAMES = st.text(min_size=1, max_size=30)
NUMBERS = st.integers(0, 2**32 - 1)
ADDRESSES = st.tuples(
    st.one_of(st.ip_addresses(v=4), st.just("::1")).map(str), st.integers(0, 65_535)
)
ENTRIES = st.builds(
    m.Entry,
    NAMES,
    ADDRESSES,
    st.binary(max_size=512),
    NUMBERS,
    st.integers(0, 3),
    st.binary(max_size=6),
)
SINGLE = st.one_of(
    st.builds(m.Ping, NUMBERS, NAMES, st.none() | ADDRESSES, NAMES),
    st.builds(m.IndirectPing, NUMBERS, NAMES, ADDRESSES, st.booleans()),
    st.builds(m.Ack, NUMBERS, st.binary(max_size=200)),
    st.builds(m.Nack, NUMBERS),
    st.builds(m.Suspect, NUMBERS, NAMES, NAMES),
    st.builds(m.Dead, NUMBERS, NAMES, NAMES),
    st.builds(m.Alive, NUMBERS, NAMES, ADDRESSES, st.binary(max_size=512)),
    st.builds(m.User, st.binary(max_size=50)),
)
TABLES = st.builds(
    m.PushPull,
    st.booleans(),
    st.lists(ENTRIES, max_size=5).map(tuple),
    st.binary(max_size=50),
)
