"""Find out which tests run the mutants' lines, in whichever process.

A probe before each line sets that mutant's byte in a shared memory map. This works
where coverage.py loses its data: in hosts that are killed, and in sandboxes that have
no environment and cannot write a file.
"""

import ast
from pathlib import Path

from tests.repository.mutants.sample import Mutant

HITS_FILE = "mutant_hits"
PROBE_MODULE = """
import mmap
try:
    with open({path!r}, "r+b") as file:
        HITS = mmap.mmap(file.fileno(), 0)
except OSError:  # a confined kernel does not see the file
    HITS = {{}}
"""


def instrumented(root: Path, mutants: list[Mutant]) -> dict[str, str]:
    """Create the file of hits, and return the sources with probes, by path."""
    hits = root / HITS_FILE
    hits.write_bytes(bytes(1 + max(mutant.number for mutant in mutants)))
    sources = {"p2pkit/_probes.py": PROBE_MODULE.format(path=str(hits))}
    for path in {mutant.path for mutant in mutants}:
        source = (root / path).read_text("utf-8")
        module = ast.parse(source)
        places = [
            (mutant.number, statement)
            for mutant in mutants
            if mutant.path == path and (line := mutant.find_line(source))
            for statement in _statements_to_probe(module, line)
        ]
        for number, statement in places:
            _insert(module, statement, f"_HITS[{number}] = 1")
        first = next(filter(_may_follow_an_import, module.body))
        _insert(module, first, "from p2pkit._probes import HITS as _HITS")
        sources[path] = ast.unparse(module)
    return sources


def _statements_to_probe(module: ast.Module, line: int) -> list[ast.stmt]:
    """Return a line's statement; if it runs on import, the first of each function."""
    bodies = [
        node.body[1:] if ast.get_docstring(node) else node.body
        for node in ast.walk(module)
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)
    ]
    around = [
        node
        for body in bodies
        for statement in body
        for node in ast.walk(statement)
        if isinstance(node, ast.stmt | ast.ExceptHandler)
        if node.lineno <= line <= (node.end_lineno or line)
    ]
    if not around:
        return [body[0] for body in bodies if body]
    innermost = max(around, key=lambda node: node.lineno)
    return [innermost if isinstance(innermost, ast.stmt) else innermost.body[0]]


def _may_follow_an_import(statement: ast.stmt) -> bool:
    match statement:
        case ast.Expr(value=ast.Constant()) | ast.ImportFrom(module="__future__"):
            return False
    return True


def _insert(module: ast.Module, before: ast.stmt, source: str) -> None:
    for node in ast.walk(module):
        for _, block in ast.iter_fields(node):
            if isinstance(block, list) and before in block:
                block.insert(block.index(before), ast.parse(source).body[0])
                return
