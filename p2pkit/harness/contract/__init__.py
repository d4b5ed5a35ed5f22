"""The overlay contract: after a disturbance, an aged overlay still keeps its promise.

One run starts a cluster, writes, ages it past its longest timer, writes again, and
applies one of `DISTURBANCES` while nodes go on writing and reading. It then waits for
the time that the protocol states, and checks every claim once. A protocol takes part
through the `contracts` of its description. Read next: ``docs/contract.md``.
"""
