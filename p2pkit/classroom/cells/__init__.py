"""A student's cells: which of their statements a check loads, in a notebook or graded.

``syntax`` turns a cell into plain Python, ``slicing`` finds the statements that an
answer depends on, and ``loading`` chooses those of each check. ``kernel`` runs a check
on them when a student calls `lab.check`.
"""
