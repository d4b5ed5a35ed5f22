"""Chord: a distributed hash table on a ring, where a key belongs to its successor.

Start with ``naive``: figures 5 and 6 of the paper (ToN 2003) as published, and how they
fail. The table leads to the corrected versions. ``classroom.listing`` shows a module or
one part of it: ``listing("chord.stabilize", "Stabilizer")``.

================================  ==================================================
in the paper                      here
================================  ==================================================
ids, intervals on the circle      ``ring: Ring``, ``ring: virtual_ids_at``
the finger table                  ``fingers: Fingers``
closest_preceding_node (fig. 5)   ``node: Position.next_hops``, ``fingers: Routes``
find_successor, iterative         ``lookup: Lookup.step``, ``lookup: Walk``
find_successor (fig. 5)           ``lookup: RecursiveLookups``
create, join (fig. 6)             ``joining: Membership``
stabilize (fig. 6)                ``stabilize: Stabilizer``
notify (fig. 6)                   ``rectify: Rectifier.on_notify``
fix_fingers (fig. 6)              ``fingers: FingerFixer.fix_next``
check_predecessor (fig. 6)        ``rectify: Rectifier.check_predecessor``
successor lists                   ``ring: extend``
leaving                           ``joining: Membership.leave``
replicas                          ``values: Replication``
virtual nodes                     ``member: Chord``
================================  ==================================================

``node: Position`` is one position on the ring; ``member: Chord`` has the public
methods. Not in the paper: ``ring: ContactCodec`` (checks an id against its address),
``merging`` (merges rings after a partition), ``joining: Membership.check_id_clash``
(detects id collisions). ``messages`` and ``peers`` are shared with the naive version;
``description`` declares the actions, scene and tables; ``converged`` computes the
tables of a simulated ring.
"""

from p2pkit.protocols.chord.member import Chord
from p2pkit.protocols.chord.naive import NaiveChord
from p2pkit.protocols.chord.ring import ChordConfig

__all__ = ["Chord", "ChordConfig", "NaiveChord"]
