"""Exhaustive search: model checking of a protocol's own code, behind `Trial.explore`.

``node.py`` runs one node without a driver, and ``table.py`` caches its transitions.
``system.py`` combines the nodes with a network and a workload, ``properties.py`` judges
a state, and ``explorer.py`` visits all states within some bounds. ``search.py`` runs it
with the bounds of ``ladder.py``, beside ``walks.py``. ``replay.py`` confirms a finding.

Sources: E. Michael et al., "Teaching Rigorous Distributed Systems With Efficient Model
Checking", EuroSys 2019 (DSLabs); M. Musuvathi et al., "CMC: A Pragmatic Approach to
Model Checking Real Code", OSDI 2002.
"""
