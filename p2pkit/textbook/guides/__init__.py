"""The guides of the textbook protocols and to one packet, see `core.guide`.

Each script runs an operation, and then tells what the messages and the nodes' state
show. Where a sentence gives a reason, `expect` checks it against them. Each
guide's action tells the same operation in whatever state the reader has left the
cluster, and leaves out a reason that does not hold.
"""
