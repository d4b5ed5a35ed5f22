"""Where nodes run: on sockets in host processes, or in virtual time.

``carrier`` is the interface, which ``real`` and ``virtual`` implement. On sockets, the
``controller`` sends commands to each ``host``. On both, a ``population`` executes them.
"""
