"""Remembers which notebook cell has made a room or a guest, for when it runs again.

``cells.py`` closes a cluster after its cell has run again. That is too late for the
port of a room and the seat of a guest, which the new run needs. As there, a cell is
recognized by the id that the front end sends, or else by its text.
"""

import threading
from collections.abc import Callable
from typing import Any, Generic, TypeVar
from weakref import WeakKeyDictionary

from p2pkit.core.libraries import ipython_shell

T = TypeVar("T")


class Reruns(Generic[T]):
    """The objects of one kind, by the cells that have made them.

    If a run of a cell makes any, `retire` then gets those left from its earlier runs.
    """

    def __init__(self, retire: Callable[[T], None] | None = None) -> None:
        self._retire = retire
        self._shell: Any = None
        self._running: str | None = None  # unknown during the first cell that makes one
        self._new: list[T] = []
        self._cells: WeakKeyDictionary[T, str] = WeakKeyDictionary()

    def earlier(self) -> list[T]:
        """Return what earlier runs of the running cell have made, the oldest first."""
        if not self._is_in_notebook():
            return []
        return [made for made, cell in self._cells.items() if cell == self._running]

    def add(self, made: T, replaced: T | None = None) -> None:
        """Note that the running cell has made an object, if this is IPython."""
        if self._is_in_notebook():
            self._new.append(made)
            if replaced is not None:
                del self._cells[replaced]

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
        self._new.clear()  # what a button makes between two cells belongs to neither

    def _after_cell(self, result: Any) -> None:
        if result is not None and self._new:  # without a result, it was canceled
            if self._retire is not None and result.success:
                for made in self.earlier():
                    del self._cells[made]
                    self._retire(made)
            cell = result.info.cell_id or result.info.raw_cell
            self._cells.update(dict.fromkeys(self._new, cell))
        self._running = None
        self._new.clear()
