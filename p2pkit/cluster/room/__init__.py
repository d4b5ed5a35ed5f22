"""A room: a cluster whose nodes students take over, each with her own class.

``room.py`` and ``seating.py`` run in the lecturer's notebook. ``server.py``,
``connection.py`` and ``seat.py`` run in the cluster's host process. ``guest.py``,
``client.py``, ``worker.py`` and ``driver.py`` run on a student's laptop. Both ends
share ``frames.py``, ``values.py``, ``admission.py`` and ``tls.py``.
``student.py`` bounds what a guest makes the room store, ``news.py`` has what the server
tells ``seating.py``, ``ring_repair.py`` closes a ring after a gap, and ``reruns.py``
recognizes a cell that runs again.

Only `Room` and `Guest` are public.
"""
