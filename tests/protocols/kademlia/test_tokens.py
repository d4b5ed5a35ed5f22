"""Write tokens are bound to one host and expire."""

import random

import pytest

from p2pkit.protocols.kademlia.responder import Tokens

HOST = "127.0.0.9"


@pytest.fixture
def tokens():
    return Tokens(random.Random(7), rotate_s=300.0)


def test_token_is_valid_only_for_its_host(tokens):
    token = tokens.issue(HOST, 0.0)

    assert tokens.is_valid(token, HOST, 1.0)
    assert not tokens.is_valid(token, "127.0.0.8", 1.0)
    assert not tokens.is_valid(b"", HOST, 1.0)
    assert not tokens.is_valid(token[:-1], HOST, 1.0)


@pytest.mark.parametrize(
    ("given_s", "used_s", "good"),
    [(0, 299, True), (0, 599, True), (0, 600, False), (299, 599, True),
     (299, 600, False), (301, 899, True), (301, 900, False), (0, 1e6, False)],
)  # fmt: skip
def test_token_expires_after_five_to_ten_minutes(tokens, given_s, used_s, good):
    token = tokens.issue(HOST, given_s)

    assert tokens.is_valid(token, HOST, used_s) is good


def test_the_token_of_a_host_stays_the_same_until_the_secret_changes(tokens):
    first = tokens.issue(HOST, 0.0)

    assert tokens.issue(HOST, 299.0) == first
    assert tokens.issue(HOST, 300.0) != first


def test_two_nodes_give_different_tokens():
    one, other = Tokens(random.Random(1), 300.0), Tokens(random.Random(2), 300.0)

    assert one.issue(HOST, 0.0) != other.issue(HOST, 0.0)


def test_both_secrets_rotate_after_a_long_idle_period(tokens):
    token = tokens.issue(HOST, 0.0)
    tokens.issue(HOST, 10_000.0)

    assert not tokens.is_valid(token, HOST, 10_000.0)
    assert not tokens.is_valid(token, HOST, 0.0)
