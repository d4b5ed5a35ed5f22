"""Finding the IPython shell."""

import sys
from types import ModuleType

from p2pkit.runtime.notebooks import notebook_shell


def test_there_is_no_shell_while_another_thread_imports_ipython(monkeypatch):
    monkeypatch.setitem(sys.modules, "IPython", ModuleType("IPython"))

    assert notebook_shell() is None
