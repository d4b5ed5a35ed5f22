"""Remembers which notebook cell has made a room or a guest, for when it runs again.

``cells.py`` closes a cluster after its cell has run again. That is too late for the
port of a room and the seat of a guest, which the new run needs. As there, a cell is
recognized by the id that the front end sends, or else by its text.
"""

import ast
import threading
from collections.abc import Callable, Collection
from typing import Any
from weakref import WeakKeyDictionary

from p2pkit.cluster.cells import user_variables
from p2pkit.runtime.notebooks import ipython_shell


class Reruns[T]:
    """The objects of one kind, by the cells that have made them.

    If a run of a cell makes any, `retire` then gets those of its earlier runs that no
    variable holds.
    """

    def __init__(self, retire: Callable[[T], None] | None = None) -> None:
        self._retire = retire
        self._shell: Any = None
        self._running: str | None = None  # unknown during the first cell that makes one
        self._source = ""  # of the running cell
        self._new: list[T] = []
        self._cells: WeakKeyDictionary[T, str] = WeakKeyDictionary()

    def earlier(self) -> list[T]:
        """Return what earlier runs of the running cell have made, the oldest first."""
        if not self._is_in_notebook():
            return []
        return [made for made, cell in self._cells.items() if cell == self._running]

    def superseded(self) -> list[T]:
        """Return those of `earlier` that no variable will hold after this cell."""
        if not (earlier := self.earlier()):
            return []
        assigned = _assigned_names(self._shell.transform_cell(self._source))
        return [made for made in earlier if not self._is_held(made, assigned)]

    def add(self, made: T, replaced: T | None = None) -> None:
        """Note that the running cell has made an object, if this is IPython."""
        if self._is_in_notebook():
            self._new.append(made)
            if replaced is not None:
                del self._cells[replaced]

    def _is_held(self, made: T, ignored: Collection[str] = ()) -> bool:
        """Return whether a variable is this object, or a collection that has it.

        A deeper search, as for clusters, would find each guest through its view.
        """
        for name, value in user_variables(self._shell).items():
            if name not in ignored and any(item is made for item in _items_of(value)):
                return True
        return False

    def _is_in_notebook(self) -> bool:
        shell = ipython_shell()
        if shell is None or threading.current_thread() is not threading.main_thread():
            return False
        if shell is not self._shell:
            self._shell = shell
            self._running = None
            self._new.clear()
            self._cells.clear()
            shell.events.register("pre_run_cell", self._before_cell)
            shell.events.register("post_run_cell", self._after_cell)
        return True

    def _before_cell(self, info: Any) -> None:
        self._running = info.cell_id or info.raw_cell
        self._source = info.raw_cell
        self._new.clear()  # what a button makes between two cells belongs to neither

    def _after_cell(self, result: Any) -> None:
        if result is not None and self._new:  # without a result, it was canceled
            if self._retire is not None and result.success:
                for made in self.earlier():
                    if not self._is_held(made):
                        del self._cells[made]
                        self._retire(made)
            cell = result.info.cell_id or result.info.raw_cell
            self._cells.update(dict.fromkeys(self._new, cell))
        self._running = None
        self._new.clear()


def _assigned_names(source: str) -> set[str]:
    """Return the names that code binds anew; ``+=`` keeps what a list has."""
    nodes = list(ast.walk(ast.parse(source)))
    extended = [node.target for node in nodes if isinstance(node, ast.AugAssign)]
    names = [node for node in nodes if isinstance(node, ast.Name)]
    stored = [name for name in names if isinstance(name.ctx, ast.Store)]
    return {name.id for name in stored if name not in extended}


def _items_of(value: Any) -> Collection[Any]:
    if isinstance(value, dict):
        return list(value.values())
    return list(value) if isinstance(value, list | tuple | set) else [value]
