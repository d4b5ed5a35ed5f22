"""Running a submitted notebook, for its automatic points.

``restoring`` extracts the student's code, ``grader`` runs the checks on it, and
``batch`` does so for a class. ``visible`` runs the whole notebook, inside ``confine``.

Each submission is graded in its own process, which holds the checks, the drivers and
the journal. A check asks a `harness.Subject` for classes, functions and answers, and
gets proxies. Each call goes to the node's process as one frame and returns effects,
which the grader carries out, so the clock, the randomness, the network and the journal
stay outside the student's control.

A call costs about 0.1 ms and a new process about fifty calls. A process therefore
serves the same address in successive runs, and a case that a hidden one bounds runs in
one process, since forging it gains nothing. That process is forked from a zygote that
has the lab's checks; node hosts come from a second zygote without them.

The same submission gives the same journal, except in a container if it iterates a set
of objects, whose addresses are random there.
"""
