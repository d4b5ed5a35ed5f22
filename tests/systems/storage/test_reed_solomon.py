"""Any k fragments restore the data, and our encoder matches ISA-L byte for byte."""

import random
from itertools import combinations

import pytest

from p2pkit.core import LocalProtocolError
from p2pkit.systems.storage.protocol import isal, reed_solomon

both = pytest.mark.parametrize("code", [reed_solomon, isal], ids=["listing", "fast"])


@pytest.mark.slow
@both
def test_any_k_fragments_restore_the_data_in_1000_random_subsets(code):
    rng = random.Random(7)
    for _ in range(100):
        n = rng.randint(1, 40)
        k, data = rng.randint(1, n), rng.randbytes(rng.choice([0, 1, 31, 1000, 1024]))
        fragments = list(enumerate(code.encode(data, k, n)))

        for _ in range(10):
            assert code.decode(dict(rng.sample(fragments, k)), k, len(data)) == data


@both
@pytest.mark.parametrize(("k", "n"), [(4, 8), (3, 256)])
def test_every_subset_of_the_last_eight_fragments_restores(code, k, n):
    fragments = list(enumerate(code.encode(b"every subset", k, n)))[-8:]

    found = {code.decode(dict(some), k, 12) for some in combinations(fragments, k)}

    assert found == {b"every subset"}


@pytest.mark.parametrize(("k", "n"), [(2, 3), (2, 32), (10, 14), (16, 32), (31, 32)])
def test_reference_encoder_produces_the_same_fragments_as_isal(k, n):
    pytest.importorskip("pyeclib")
    assert isal.driver(k, n) is not None
    for size in (1, k, k + 1, 4097, 700_001):
        data = random.Random(size).randbytes(size)

        fragments = reed_solomon.encode(data, k, n)

        assert isal.encode(data, k, n) == fragments
        assert isal.decode(dict(list(enumerate(fragments))[-k:]), k, size) == data


@both
def test_with_k_of_1_fragments_are_copies(code):
    assert code.encode(b"same", 1, 3) == [b"same"] * 3


@both
def test_rejects_invalid_parameters_and_fragments(code):
    with pytest.raises(LocalProtocolError, match="no code with k=3 and n=2"):
        code.encode(b"data", 3, 2)
    with pytest.raises(LocalProtocolError, match="need 2 fragments of 2 bytes"):
        code.decode({0: b"da", 3: b"x"}, 2, 4)
