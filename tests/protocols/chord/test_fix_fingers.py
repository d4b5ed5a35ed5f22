"""Fixing fingers, one message at a time."""

import pytest

from p2pkit.protocols.chord import messages as m
from tests.protocols.chord.one_node import OnePosition, contact_for


@pytest.fixture
def one(recorders):
    """Return node 100 on a ring of 256, whose finger 5 (start 132) is node 140."""
    one = OnePosition(recorders, successors=3)
    one.set_links(90, [110])
    one.position.set_finger(5, contact_for(140))
    one.position.fixer._next = 5
    return one


def fix(one):
    ended = []
    task = one.node._async_tasks.spawn(one.position.fixer.fix_next())  # as Chord does
    task.then(lambda _: ended.append(True))
    return ended


def test_finger_is_kept_if_its_predecessor_is_before_the_start(one):
    ended = fix(one)

    to = one.reply(m.GetLinks, m.Links, one.names(131)[0], one.names(150))
    assert (to.id, ended) == (140, [True])
    assert one.position.fingers.entries[5].id == 140


@pytest.mark.parametrize("before", [132, 139, None])
def test_finger_with_closer_or_unknown_predecessor_is_looked_up(one, before):
    ended = fix(one)
    named = None if before is None else one.names(before)[0]
    one.reply(m.GetLinks, m.Links, named, one.names(150))

    one.reply(m.FindSuccessor, m.Nearer, (), one.names(135, 140))
    to = one.reply(m.GetLinks, m.Links, one.names(110)[0], one.names(140))

    assert (to.id, ended) == (135, [True])
    assert one.position.fingers.entries[5].id == 135


def test_dead_finger_is_removed_and_looked_up_again(one):
    ended = fix(one)
    one.ctx.advance(one.node.config.timeout_s)
    one.ctx.take_all(m.GetLinks)
    one.reply(m.FindSuccessor, m.Nearer, (), one.names(150))
    one.reply(m.GetLinks, m.Links, one.names(110)[0], ())

    assert ended == [True]
    assert one.position.fingers.entries[5].id == 150
