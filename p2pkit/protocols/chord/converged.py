"""The converged start: all tables are computed as in a stable ring."""

from collections.abc import Sequence
from typing import TYPE_CHECKING

from p2pkit.protocols.sorted_ids import finger_table

if TYPE_CHECKING:
    from p2pkit.protocols.chord.member import Chord


def start_converged(nodes: "Sequence[Chord]") -> None:
    """Fill the tables of all nodes, and start their maintenance."""
    _drop_colliding_positions(nodes)
    fill_all_tables(nodes)
    for node in nodes:
        node.members.start_maintenance()


def _drop_colliding_positions(nodes: Sequence[Chord]) -> None:
    """Drop each virtual node whose id is taken, as a join does."""
    taken = {node.ctx.me.id for node in nodes}
    for node in nodes:
        for position in node.positions[1:]:
            if position.me.id in taken:
                node.positions.remove(position)
            taken.add(position.me.id)


def fill_all_tables(nodes: Sequence[Chord]) -> None:
    """Fill the tables of all positions as in a stable ring; starts no timers."""
    positions = [position for node in nodes for position in node.positions]
    positions.sort(key=lambda position: position.me.id)
    contacts = [position.me for position in positions]
    ids = [contact.id for contact in contacts]
    twice_around = contacts * 2
    for index, position in enumerate(positions):
        position.joined = True
        if len(positions) == 1:
            return
        fingers = finger_table(ids, contacts, ids[index], position.ring.id_bits)
        position.fingers.entries[:] = fingers
        position.predecessor = contacts[index - 1]
        count = min(position.config.successors, len(positions) - 1)
        position.set_successors(twice_around[index + 1 : index + 1 + count])
