"""What grading writes for the teacher, the students and the learning platform.

``outputs`` writes the ``spreadsheets``, ``exports``, ``feedback`` and ``review`` of an
output folder, and ``privacy`` keeps others out of it. ``report`` lists what the teacher
must decide, ``earlier`` the grades that changed, and ``comparison`` shared code.
"""
