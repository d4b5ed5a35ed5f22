"""Grading: from a platform's download to grades and feedback.

- Identifying students: ``downloads``, ``platforms``, ``register``, ``submissions``,
  ``owners``.
- Keeping attempts: ``attempts``, ``ledger``, ``migration``.
- Choosing one: ``assignments``, ``times``, ``worksheets``, ``choosing``.
- Extracting code: ``notebooks``, ``syntax``, ``restoring``, ``slicing``, ``loading``;
  ``kernel`` does it for the checks in a student's notebook.
- Automatic points: ``grader``, ``results``, ``signs``, ``pythons``, ``batch``;
  ``visible`` and ``confine``.
- Final points: ``settings``, ``extensions``, ``overrides``, ``bindings``,
  ``gradebook``, ``folder``.
- Output: ``outputs``, ``report``, ``feedback``, ``review``, ``spreadsheets``,
  ``exports``, ``comparison``.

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
