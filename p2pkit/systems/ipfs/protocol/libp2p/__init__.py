"""libp2p: from a TCP connection to multiplexed streams with an authenticated peer.

Read in this order: ``encoding`` (varints, protobuf, base 58), ``identity`` (peer ids
and multiaddresses), ``multistream`` (protocol negotiation), ``noise`` (the handshake),
``yamux`` (streams and flow control), ``connection`` (these layers stacked), ``host``
(all connections of a node).
"""
