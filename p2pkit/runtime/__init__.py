"""What every layer needs of Python, Jupyter and the operating system.

- `files`: paths, text, saving and locking.
- `waits`, `debuggers`: waits that Ctrl-C can end; child processes under a debugger.
- `notebooks`, `notebook_errors`, `reloading`: IPython's shell, its tracebacks, and
  ``%autoreload``.
- `input_log`: the files and environment variables that a process reads.
- `origin`: the commit that p2pkit was built from.
"""
