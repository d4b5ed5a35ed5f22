"""Case studies: one folder for each system that is built on the kit.

A system registers itself in its ``entry_points.toml`` and imports no other system, so
its folder can be deleted. The folders use the same file names:

- ``protocol/``: the protocol, without I/O; ``attacks``: its attackers.
- ``service``: files and web servers beside a node on real sockets.
- ``commands``: what it adds to the command line; ``cli``: the code that these run.
- ``wire``: its messages in captures; ``pictures``: its plots.
- ``trial``: its fault-injection tests.
- ``experiments`` and ``attack_matrix``: what its lectures measure.
"""
