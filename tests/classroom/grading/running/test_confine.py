"""Landlock's ruleset suits every kernel, and not only the one that runs the tests."""

import os
import struct

import pytest

from p2pkit.classroom.grading.running import confine


# From <linux/landlock.h>. A kernel rejects a right that it does not know, and a struct
# that lacks its first field.
@pytest.mark.parametrize(
    ("abi", "rights", "struct_bytes"),
    [(1, 13, 8), (2, 14, 8), (3, 15, 8), (4, 15, 16), (5, 16, 16), (6, 16, 24)],
)
def test_the_ruleset_handles_all_file_rights_that_a_kernel_knows_and_no_others(
    monkeypatch, abi, rights, struct_bytes
):
    rulesets = []

    def fake_kernel(number, *arguments):
        if number != confine.CREATE:
            return 0
        attribute, size_bytes, _ = arguments
        rulesets.append((*struct.unpack_from("Q", attribute), size_bytes))
        return os.open(os.devnull, os.O_RDONLY)

    monkeypatch.setattr(confine, "landlock_version", lambda: abi)
    monkeypatch.setattr(confine, "_syscall", fake_kernel)

    confine.restrict_paths([], [], [])

    assert rulesets == [(2**rights - 1, struct_bytes)]
