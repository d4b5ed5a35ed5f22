"""A helper class with shared state, outside the module of its protocol."""


class Log:
    entries = []  # noqa: RUF012  # the bug
