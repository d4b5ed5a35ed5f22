"""NAT routers in a cluster.

``layout`` assigns nodes to NATs, and ``routers`` implements ``cluster.routers``. On
Linux, ``processes/namespaces.py`` builds the NATs.
"""
