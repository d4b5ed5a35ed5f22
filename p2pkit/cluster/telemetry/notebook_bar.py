"""A progress bar that leaves no widget in a saved notebook.

tqdm only closes its widget. The cell's output still refers to it, and after a reload
shows "Error displaying widget: model not found".
"""

from typing import Any

from IPython.display import DisplayHandle
from tqdm import auto, notebook

from p2pkit.core.errors import close_on_error

HAS_WIDGETS = issubclass(auto.tqdm, notebook.tqdm)
"""False in a console, or without ipywidgets, where tqdm writes text."""


class NotebookBar(notebook.tqdm):  # type: ignore[type-arg]
    """tqdm's widget, in an output that `close` empties."""

    def __init__(self, **options: Any) -> None:
        self._output: Any = DisplayHandle()  # type: ignore[no-untyped-call]
        super().__init__(display=False, **options)
        if not self.disable:  # as by TQDM_DISABLE
            with close_on_error(self):
                self._output.display(self.container)  # type: ignore[no-untyped-call]

    def close(self) -> None:
        """Remove the bar, even if it is not full."""
        if self.disable:  # also once it is closed
            return
        # nbconvert warns of an output without any media type.
        self._output.update({"text/plain": ""}, raw=True)
        super().close()
        self.container.close()
