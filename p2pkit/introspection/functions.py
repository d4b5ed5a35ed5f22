"""The functions of a user's class, and the code inside a function."""

import inspect
from collections.abc import Iterator
from types import CodeType, FunctionType

from p2pkit.introspection.user_code import PACKAGE_DIR


def own_functions(kind: type) -> Iterator[FunctionType]:
    """Yield the methods of a class that p2pkit does not define, as they are written."""
    for base in kind.__mro__:
        for member in vars(base).values():
            if isinstance(member, FunctionType):
                function = inspect.unwrap(member)
                if not isinstance(function, FunctionType):
                    continue
                if not function.__code__.co_filename.startswith(PACKAGE_DIR):
                    yield function


def nested_code(code: CodeType) -> Iterator[CodeType]:
    """Yield a code object, and those of the functions inside it."""
    yield code
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from nested_code(constant)
