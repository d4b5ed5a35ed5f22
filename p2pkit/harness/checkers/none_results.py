"""What it means that a property returned None: success, failure, or neither.

This reads bytecode, since a worker process may lack the source of a notebook's cell.
"""

from collections import ChainMap
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dis import Instruction, get_instructions
from functools import lru_cache, partial
from inspect import getattr_static, iscode, isfunction, ismethod
from itertools import pairwise, takewhile
from types import CodeType
from typing import Any, Literal, NamedTuple

from p2pkit.introspection.user_code import is_user_file

Meaning = Literal["holds", "fails", "unclear"]

Name = tuple[str, ...]
"""A dotted name, split at its dots."""

COMPUTED = object()
"""The value of a ``return`` that is not a constant."""

CONSTANT_LOADS = "LOAD_CONST", "LOAD_COMMON_CONSTANT", "LOAD_SMALL_INT"
VARIABLE_LOADS = "LOAD_GLOBAL", "LOAD_DEREF", "LOAD_FAST", "LOAD_FAST_BORROW"
CALL_STATEMENTS = ["CALL", "POP_TOP"], ["CALL_KW", "POP_TOP"]
SUPPRESSED_BY_WITH = ["POP_TOP", "POP_TOP", "POP_TOP"]  # the last three instructions


class _Return(NamedTuple):
    value: Any  # a constant, or COMPUTED
    callee: Name  # of ``return callee(...)``
    last_line: int  # of the statement, or of the loops around it
    follows_a_call: bool  # the statement before it is a call, which may be a check


class _Function(NamedTuple):
    code: CodeType
    variables: Mapping[str, Any]  # those that are known before it runs

    def value_of(self, name: Name) -> Any:
        """Return the value of a name, or None, without running any user code."""
        value = self.variables.get(name[0]) if name else None
        for attribute in name[1:]:
            value = getattr_static(value, attribute, None)
        return value


def meaning_of_none(claim: Any, callers: tuple[CodeType, ...] = ()) -> Meaning:
    """Return what None from a property means; `callers` ends a recursion.

    It holds if no result of the property could mean success, or if an assert follows
    them all. It fails if the property has such results, and nothing else that None
    could stand for. ``return helper(...)`` is judged by the helper.
    """
    if isfunction(claim) and only_returns_none(claim.__code__):
        return "holds"  # the usual invariant, which is judged after every event
    function = _function_of(claim)
    if function is None or function.code in callers:
        return "fails"
    meanings = {
        return_: meaning_of_none(
            function.value_of(return_.callee), (*callers, function.code)
        )
        for return_ in _returns(function.code)
        if return_.value is not None and return_.value is not False
    }
    results = [return_ for return_, meaning in meanings.items() if meaning != "holds"]
    if not results:
        return "holds"
    asserts = [return_.last_line for return_ in meanings if return_ not in results]
    asserts += _lines_that_assert(function, {function.code})
    if asserts and max(asserts) > max(result.last_line for result in results):
        return "holds"
    if asserts or "unclear" in meanings.values() or _may_end_in_success(function.code):
        return "unclear"
    return "fails"


def _may_end_in_success(code: CodeType) -> bool:
    """Return whether a literal None may mean success in code that has no assert.

    It may if another ``return`` gives a computed value, which could be a failed
    verdict, or if the None follows a call, which could be a check.
    """
    has_computed = any(return_.value is COMPUTED for return_ in _returns(code))
    nones = [return_ for return_ in _returns(code) if return_.value is None]
    return any(has_computed or none.follows_a_call for none in nones)


@lru_cache(maxsize=256)
def only_returns_none(code: CodeType) -> bool:
    """Return whether every ``return`` in a function's code returns None."""
    return all(return_.value is None for return_ in _returns(code))


def _function_of(value: Any, *args: Any, **keywords: Any) -> _Function | None:
    """Return the Python function that a call of a value runs, if there is one."""
    if not callable(value) or isinstance(value, type):
        return None
    if isinstance(value, partial):
        return _function_of(value.func, *value.args, *args, **value.keywords | keywords)
    if ismethod(value):
        return _function_of(value.__func__, value.__self__, *args, **keywords)
    if wrapped := getattr_static(value, "__wrapped__", None):
        return _function_of(wrapped, *args, **keywords)
    if not isfunction(value):
        call = type(value).__call__
        return _function_of(call, value, *args) if isfunction(call) else None
    code = value.__code__
    parameters = code.co_varnames[: code.co_argcount]
    known = dict.fromkeys(code.co_varnames + code.co_cellvars)
    known.update(zip(parameters[::-1], (value.__defaults__ or ())[::-1], strict=False))
    known.update(value.__kwdefaults__ or {})
    known.update(zip(parameters, args, strict=False))
    for name, cell in zip(code.co_freevars, value.__closure__ or (), strict=True):
        with suppress(ValueError):  # not assigned yet
            known[name] = cell.cell_contents
    return _Function(code, ChainMap(keywords, known, value.__globals__))


def _lines_that_assert(function: _Function, seen: set[CodeType]) -> Iterator[int]:
    """Yield the lines that assert, or that name a function of the user's that does."""
    for line, name in _names(function.code):
        is_assert = name[-1].startswith(("assert", "AssertionError"))
        if is_assert or _asserts(function.value_of(name), seen):
            yield line


def _asserts(value: Any, seen: set[CodeType]) -> bool:
    """Return whether a function, or any function in a class, list or dict, asserts."""
    members = vars(value).copy() if isinstance(value, type) else value
    if isinstance(members, dict):
        members = list(members.values())
    elif not isinstance(members, (list, tuple)):
        members = [members]
    for function in filter(None, map(_function_of, members)):
        code = function.code
        if code in seen or not is_user_file(code.co_filename):
            continue
        if any(_lines_that_assert(function, seen | {code})):
            return True
    return False


@lru_cache(maxsize=256)
def _names(code: CodeType) -> list[tuple[int, Name]]:
    """Return the names that code and its inner functions use, with their lines."""
    steps = list(get_instructions(code))
    names: list[tuple[int, Name]] = []
    for index, step in enumerate(steps):
        if "ASSERTION_ERROR" in step.opname or step.argrepr == "AssertionError":
            names.append((_line(step), ("AssertionError",)))
        elif step.opname in VARIABLE_LOADS:
            names.append((_line(step), _name_at(steps, index)))
        elif step.opname == "LOAD_ATTR":
            names.append((_line(step), ("", step.argval)))
        elif iscode(step.argval):
            names += _names(step.argval)
    return names


@lru_cache(maxsize=256)
def _returns(code: CodeType) -> list[_Return]:
    """Return the exits of a function, including the implicit one at its end."""
    steps = [
        instruction
        for instruction in get_instructions(code)
        if instruction.opname != "EXTENDED_ARG"
    ]
    returns = []
    for index, (before, step) in enumerate(pairwise(steps)):
        if step.opname != "RETURN_VALUE":
            continue
        if before.opname in CONSTANT_LOADS and not step.is_jump_target:
            value = before.argval
            earlier = steps[:index]
        else:  # a jump to it comes from ``and`` or ``or``
            value = COMPUTED
            earlier = []
        if [instruction.opname for instruction in earlier[-3:]] == SUPPRESSED_BY_WITH:
            continue  # every ``with`` has this exit, and hardly any takes it
        callee = () if step.is_jump_target else _callee(steps, before)
        follows_a_call = [
            instruction.opname for instruction in earlier[-2:]
        ] in CALL_STATEMENTS
        returns.append(_Return(value, callee, _last_line(steps, step), follows_a_call))
    return returns


def _callee(steps: list[Instruction], call: Instruction) -> Name:
    """Return the name that an instruction calls, or () if it is no call of a name."""
    # A call begins in the source where its function does, and so does ``f(x).g()``.
    same = [index for index, step in enumerate(steps) if _start(step) == _start(call)]
    calls = {
        steps[index].positions
        for index in same
        if steps[index].opname.startswith("CALL")
    }
    loads = [index for index in same if steps[index].opname in VARIABLE_LOADS]
    return _name_at(steps, loads[0]) if loads and calls == {call.positions} else ()


def _name_at(steps: list[Instruction], index: int) -> Name:
    attributes = takewhile(lambda x: x.opname == "LOAD_ATTR", steps[index + 1 :])
    return steps[index].argval, *(attribute.argval for attribute in attributes)


def _last_line(steps: list[Instruction], step: Instruction) -> int:
    """Return the last line of an instruction's statement, or of the loops around it."""
    end = step.offset
    lines = {instruction.offset: _line(instruction) for instruction in steps}
    for jump in steps:
        is_back = "BACKWARD" in jump.opname and jump.argval <= step.offset
        if is_back and lines.get(jump.argval, 0) <= _line(jump):  # not a handler's end
            end = max(end, jump.offset)
    spans = [
        instruction.positions
        for instruction in steps
        if step.offset <= instruction.offset <= end
    ]
    return max((span.end_lineno or 0 for span in spans if span), default=0)


def _line(step: Instruction) -> int:
    return _start(step)[0] or 0


def _start(step: Instruction) -> tuple[int | None, int | None]:
    span = step.positions
    return (span.lineno, span.col_offset) if span else (None, None)
