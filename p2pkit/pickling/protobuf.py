"""Modules that ``protoc`` has generated, whose classes only an import can make.

The receiver imports their files, and checks that these still define the same messages.
"""

import hashlib
import sys

from p2pkit.core import ClusterError
from p2pkit.introspection.user_code import variables_of


def descriptors() -> dict[str, bytes]:
    """Return a digest of the definitions in each loaded ``_pb2`` module."""
    digests = {}
    for name in list(sys.modules):
        if name.endswith("_pb2"):
            descriptor = variables_of(name).get("DESCRIPTOR")
            definitions = getattr(descriptor, "serialized_pb", b"")
            digests[name] = hashlib.sha256(definitions).digest()
    return digests


def require_same(sent: dict[str, bytes]) -> None:
    """Raise `ClusterError` if a module here differs from the sender's."""
    for name, digest in descriptors().items():
        if sent.get(name, digest) != digest:
            reason = (
                f"the file of {name} has changed since you imported it, so other "
                "processes would use other messages. Restart the kernel, since "
                "protobuf cannot reload a module"
            )
            raise ClusterError(reason)
