"""The sandbox: student code runs in processes that can only compute and use one socket.

Read in this order: ``isolation`` (seccomp filter and resource limits), ``wire``
(messages to and from the grader), ``child`` and ``guards`` (inside a process),
``zygote`` (which forks the children), ``sandbox`` (the grader's side, and sandboxed
protocol nodes). ``own_time`` measures what time limits count. ``portable`` runs the
checks of a student's own notebook with the same parts, and without the filter.
"""
