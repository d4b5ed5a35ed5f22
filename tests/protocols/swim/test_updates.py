"""How alive, suspect and dead messages change the receiver's member list."""

import pytest

from p2pkit.protocols.swim import messages as m
from p2pkit.protocols.swim.members import LEAST_LEAD, STATES, State
from p2pkit.protocols.swim.updates import MAX_NAMES_PER_ADDRESS, min_timeout_s
from tests.protocols.swim.one_member import HERE, STRANGER, OneMember, at

ME = f"{1 << 159:040x}"


@pytest.fixture
def one():
    member = OneMember()
    member.add_members("m1", "m2", "m3")
    member.ctx.take_all()
    return member


def set_state(one: OneMember, name: str, state: State) -> None:
    """Put the named member into the given state, at incarnation 1."""
    member = one.node.members.by_name[name]
    if state is State.SUSPECT:
        one.deliver(at(2), m.Suspect(1, name, "m2"))
    elif state is not State.ALIVE:
        by = name if state is State.LEFT else "m2"
        one.node.beliefs._mark_dead(member, m.Dead(1, name, by))
    assert member.state is state


@pytest.mark.parametrize("state", STATES)
@pytest.mark.parametrize("kind", LEAST_LEAD)
@pytest.mark.parametrize("ahead", [-1, 0, 1])
def test_updates_override_state_per_the_precedence_table(state, kind, ahead):
    one = OneMember(hearsay=True)
    one.add_members("m1", "m2")
    set_state(one, "m1", state)
    claim = (
        one.alive("m1", 1 + ahead) if kind is m.Alive else kind(1 + ahead, "m1", "m2")
    )

    one.deliver(at(2), claim)

    lead = LEAST_LEAD[kind].get(state)
    becomes = {m.Alive: "alive", m.Suspect: "suspect", m.Dead: "dead"}[kind]
    wins = lead is not None and ahead >= lead
    assert one.state("m1") == (becomes if wins else str(state))
    assert one.incarnation("m1") == (1 + ahead if wins else 1)


def test_precedence_table_matches_the_paper():
    paper = {
        (m.Alive, State.ALIVE): 1, (m.Alive, State.SUSPECT): 1,
        (m.Suspect, State.ALIVE): 0, (m.Suspect, State.SUSPECT): 1,
        (m.Dead, State.ALIVE): 0, (m.Dead, State.SUSPECT): 0,
        # not in the paper, where the dead stay dead:
        (m.Alive, State.DEAD): 1, (m.Alive, State.LEFT): 1,
    }  # fmt: skip

    assert {
        (kind, state): lead
        for kind, row in LEAST_LEAD.items()
        for state, lead in row.items()
    } == paper


def test_a_suspected_node_refutes_at_a_higher_incarnation(one):
    one.deliver(at(1), m.Suspect(4, ME, "m1"))
    one.node.gossip.send(at(1))

    assert [c.incarnation for _, c in one.take_sent(m.Alive) if c.node == ME] == [5]


def test_stale_suspicion_is_not_refuted(one):
    one.node.own.incarnation = 9

    one.deliver(at(1), m.Suspect(8, ME, "m1"))

    assert one.node.own.incarnation == 9


def test_dead_message_from_non_member_is_rejected_and_counted(one):
    one.deliver(STRANGER, m.Dead(1, "m1", "m2"))

    assert one.state("m1") == "alive"
    assert one.rejected == ["update from a non-member"]


@pytest.mark.parametrize(
    "parts",
    [
        [m.Dead(1, "m1", "m2")],
        [m.Suspect(1, "m1", "m2"), m.Dead(1, "m1", "m3")],
        [m.Dead(1, "m1", "m1"), m.Dead(1, "m1", "m1")],
        [m.Dead(99, "m1", "m3")] * 20,
    ],
    ids=["dead", "suspect and dead", "goodbye", "many"],
)
@pytest.mark.parametrize("sender", [at(2), STRANGER], ids=["member", "stranger"])
def test_no_single_datagram_marks_a_responsive_member_dead(one, parts, sender):
    one.deliver(sender, *parts)
    assert one.state("m1") in ("alive", "suspect")

    one.deliver(at(1), one.alive("m1", one.incarnation("m1") + 1))
    one.ctx.advance(60.0)

    changes = [e for e in one.ctx.events if isinstance(e, m.ViewChanged)]
    assert one.state("m1") == "alive"
    assert {change.state for change in changes} <= {"alive", "suspect"}


def test_unknown_sender_is_dialed_before_it_is_trusted(one):
    intro = m.Alive(1, "m66", STRANGER)

    one.deliver(STRANGER, intro, m.Suspect(1, "m1", "m66"))

    assert one.state("m1") == "alive"
    assert one.state("m66") is None
    assert one.rejected == ["update from a non-member"]
    assert one.ctx.connected == [STRANGER]


def test_many_unknown_senders_cause_one_dial_per_period(one):
    for number in range(3000):
        intro = m.Alive(1, f"s{number}", ("127.66.7.7", number + 1))
        one.deliver(intro.address, intro)

    assert len(one.ctx.connected) == 1
    assert len(one.node.members.order) == 3


def test_names_per_address_are_limited(one):
    one.deliver(at(1), *(m.Alive(1, f"m1{letter}", at(1)) for letter in "abcdef"))

    assert one.node.members.per_address[at(1)] == MAX_NAMES_PER_ADDRESS
    assert one.rejected == ["too many names at one address"]


def test_dead_names_at_an_address_are_evicted_for_new_ones(one):
    names = [f"again{number}" for number in range(2 * MAX_NAMES_PER_ADDRESS)]

    for name in names:
        one.deliver(at(1), m.Alive(1, name, at(9)))
        assert one.state(name) == State.ALIVE
        set_state(one, name, State.DEAD)

    assert one.rejected == []
    assert [one.state(name) for name in names].count(None) == MAX_NAMES_PER_ADDRESS


def test_unsolicited_joins_per_period_are_limited():
    one = OneMember(max_joins=10)
    one.add_members("m1")
    crowd = [one.alive(f"m{number}") for number in range(2, 30)]

    for newcomer in crowd:
        one.deliver(at(1), newcomer)
    assert len(one.node.members.order) == 10
    assert set(one.rejected) == {"too many new members"}
    one.ctx.advance(one.node.config.probe_s)
    for newcomer in crowd:
        one.deliver(at(1), newcomer)

    assert len(one.node.members.order) == 20
    table = m.PushPull(
        False, tuple(m.Entry(e.node, e.address, b"", 1, 0, e.vsn) for e in crowd)
    )
    one.node.sync.merge(table, asked=True)
    assert len(one.node.members.order) == 29


def test_leave_takes_effect_unless_refuted(one):
    one.deliver(at(1), m.Dead(1, "m1", "m1"))
    assert one.state("m1") == "suspect"

    one.ctx.advance(min_timeout_s(one.node.config, 4) + 0.01)

    assert one.state("m1") == "left"


@pytest.mark.parametrize("heard_s", [0.0, 60.0], ids=["suspected", "given up"])
def test_leave_overrides_earlier_suspicion_or_death(one, heard_s):
    one.add_members("m4")
    for accuser in (2, 3, 4):
        one.deliver(at(accuser), m.Suspect(1, "m1", f"m{accuser}"))
    one.ctx.advance(heard_s)
    assert one.state("m1") == ("dead" if heard_s else "suspect")

    one.deliver(at(2), m.Dead(1, "m1", "m1"))
    one.ctx.advance(60.0)

    assert one.state("m1") == "left"


def test_spoofed_leave_can_be_refuted(one):
    one.deliver(at(1), m.Dead(1, "m1", "m1"))  # spoofed source address

    one.deliver(at(1), one.alive("m1", 2))
    one.ctx.advance(60.0)

    changes = [e.state for e in one.ctx.events if isinstance(e, m.ViewChanged)]
    assert one.state("m1") == "alive"
    assert set(changes) <= {"alive", "suspect"}


def test_dead_message_is_accepted_after_one_period_of_suspicion(one):
    one.deliver(at(2), m.Suspect(1, "m1", "m2"))
    one.ctx.advance(one.node.config.probe_s)

    one.deliver(at(3), m.Dead(1, "m1", "m3"))

    assert one.state("m1") == "dead"


@pytest.mark.parametrize("name", ["m1", ME])
@pytest.mark.parametrize("kind", [m.Suspect, m.Dead])
def test_an_incarnation_that_could_never_be_refuted_is_refused(one, name, kind):
    one.deliver(at(2), kind(0xFFFF_FFFF, name, "m2"))

    assert one.state("m1") == "alive"
    assert one.node.own.incarnation == 1
    assert one.rejected == ["incarnation jumps too far"]


def test_rejects_alive_with_incarnation_far_ahead(one):
    one.deliver(at(2), one.alive("m1", 0xFFFF_FFFF), one.alive("m4", 0xFFFF_FFFF))

    assert one.incarnation("m1") == 1
    assert one.state("m4") is None


def test_live_members_name_cannot_move_to_another_address(one):
    one.deliver(at(2), m.Alive(7, "m1", at(2)))

    assert one.node.members.by_name["m1"].address == at(1)
    assert one.rejected == ["member name in use at another address"]


def test_dead_member_can_rejoin_from_another_address(one):
    set_state(one, "m1", State.DEAD)

    one.deliver(at(2), m.Alive(2, "m1", at(9)))

    assert one.state("m1") == "alive"
    assert one.node.members.by_name["m1"].address == at(9)


def test_name_conflict_is_rejected_without_an_incarnation_race(one):
    one.deliver(at(2), m.Alive(5, ME, at(2)))

    assert one.node.own.incarnation == 1
    assert one.rejected == ["name conflict with the local node"]


def test_member_list_is_bounded_and_evicts_dead_members():
    one = OneMember(max_members=10)
    one.add_members("m1", "m2")
    for number in range(3, 60):
        one.deliver(at(2), one.alive(f"m{number}"))
    assert len(one.node.members.order) == 10
    assert one.rejected == ["too many members"] * 49

    set_state(one, "m1", State.DEAD)
    one.deliver(at(2), one.alive("m99"))

    assert one.state("m1") is None
    assert one.state("m99") == "alive"


def test_a_member_without_a_port_or_at_our_own_address_is_refused(one):
    one.deliver(at(1), m.Alive(1, "x", ("127.9.9.9", 0)), m.Alive(1, "y", HERE))

    assert one.state("x") is one.state("y") is None
    assert one.rejected == ["member with an invalid address"]


def test_dead_members_are_eventually_removed():
    one = OneMember(forget_s=100.0)
    one.node.bootstrap([])
    one.add_members("m1", "m2")
    set_state(one, "m1", State.DEAD)

    one.ctx.advance(150.0)

    assert one.state("m1") is None
