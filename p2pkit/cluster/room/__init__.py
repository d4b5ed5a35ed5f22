"""A room: a cluster whose nodes students take over, each with her own class.

``room.py`` and ``seating.py`` run in the lecturer's notebook. ``server.py``,
``connection.py`` and ``seat.py`` run in the cluster's host process. ``guest.py``,
``client.py``, ``worker.py`` and ``driver.py`` run on a student's laptop. Both ends
share ``frames.py``, ``values.py``, ``admission.py`` and ``tls.py``.

Only `Room` and `Guest` are public.
"""
