"""The teacher's form: points for written answers, and the report's decisions.

``widgets`` chooses a student and a question, and ``page`` shows them, with the parts in
``fields``. They show what ``course`` and ``decisions`` read from the stored files.
``points`` edits the table of overrides and ``settings`` edits ``course.toml``, both
through ``text_file``.
"""
