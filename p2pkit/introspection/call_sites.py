"""What a line of a protocol does with the result of a call, read from its bytecode.

Calling an ``async`` method starts it, so Python cannot warn of a forgotten ``await``.
A use is recognized only where the bytecode leaves no doubt; any other is `KEPT`.
"""

import dis
import linecache
from inspect import CO_COROUTINE
from types import CodeType, FrameType
from typing import NamedTuple

AWAITED = "awaited"
DISCARDED = "discarded"
TESTED = "tested"  # only for its truth, or against a constant
RETURNED = "returned"
STORED = "stored"  # in an attribute
INSPECTED = "inspected"  # one of its attributes is read
KEPT = "kept"

MAX_SITES = 4096
"""Maximum number of call sites that are remembered."""

_USES = {"GET_AWAITABLE": AWAITED, "POP_TOP": DISCARDED, "RETURN_VALUE": RETURNED}
_TESTS = ("POP_JUMP", "TO_BOOL", "UNARY_NOT")
_CONSTANTS = ("LOAD_CONST", "LOAD_SMALL_INT", "LOAD_COMMON_CONSTANT")
_COMPARISONS = ("IS_OP", "COMPARE_OP")
_ATTRIBUTES = ("LOAD_ATTR", "LOAD_SUPER_ATTR")


class CallSite(NamedTuple):
    """One call in a function; `callee` is the method that it names, if any."""

    code: CodeType
    line: int
    callee: str
    use: str
    lacks_await: bool  # if the callee is an ``async`` method

    def __str__(self) -> str:
        source = linecache.getline(self.code.co_filename, self.line).strip()
        return f"line {self.line}: {source}" if source else f"line {self.line}"


_SITES: dict[tuple[int, int], CallSite] = {}  # by code's id, which is quick to hash


def site_of(frame: FrameType) -> CallSite:
    """Return the call that a frame is making."""
    key = id(frame.f_code), frame.f_lasti
    site = _SITES.get(key)
    if site is None:
        if len(_SITES) >= MAX_SITES:
            _SITES.clear()
        site = _SITES[key] = _read_site(frame)
    return site


def _read_site(frame: FrameType) -> CallSite:
    code = frame.f_code
    steps = [x for x in dis.get_instructions(code) if x.opname != "EXTENDED_ARG"]
    after = sum(step.offset <= frame.f_lasti for step in steps)
    use = _use_of_value(steps, after)
    # A handler may start a method and go on; an async method says so with `spawn`.
    is_async = bool(code.co_flags & CO_COROUTINE)
    lacks_await = use == TESTED or (is_async and use in (DISCARDED, RETURNED))
    return CallSite(code, frame.f_lineno, _callee(steps[:after]), use, lacks_await)


def _callee(steps: list[dis.Instruction]) -> str:
    """Return the method that the last instruction calls: ``b`` for ``a.b(c.d)``."""
    *before, call = steps
    for step in reversed(before):
        if step.opname in _ATTRIBUTES and start_of(step) == start_of(call):
            return str(step.argval)
    return ""


def start_of(step: dis.Instruction) -> object:
    """Return where the expression of an instruction begins in the source."""
    return step.positions and (step.positions.lineno, step.positions.col_offset)


def _use_of_value(steps: list[dis.Instruction], index: int) -> str:
    """Return what the instructions from `index` on do with the value on the stack."""
    if index == len(steps):
        return KEPT
    if _is_test(steps, index):
        return TESTED
    if steps[index].opname in _ATTRIBUTES:
        return INSPECTED
    if steps[index].opname == "STORE_FAST":
        return _use_of_variable(steps, steps[index].argval)
    if [step.opname for step in steps[index + 1 : index + 2]] == ["STORE_ATTR"]:
        return STORED
    return _USES.get(steps[index].opname, KEPT)


def _use_of_variable(steps: list[dis.Instruction], name: str) -> str:
    use = KEPT
    for index, step in enumerate(steps):
        if "FAST" not in step.opname or step.opname == "STORE_FAST":
            continue
        if step.argval == name and _is_test(steps, index + 1):
            use = TESTED
        elif step.argval == name or (
            type(step.argval) is tuple and name in step.argval
        ):
            return KEPT
    return use


def _is_test(steps: list[dis.Instruction], index: int) -> bool:
    if steps[index].opname in _CONSTANTS:
        return steps[index + 1].opname in _COMPARISONS
    return steps[index].opname.startswith(_TESTS)
