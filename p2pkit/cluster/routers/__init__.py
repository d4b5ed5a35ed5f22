"""NAT routers in a cluster.

``layout`` assigns nodes to NATs, ``namespaces`` builds the NATs on Linux, and
``routers`` implements ``cluster.routers``.
"""
