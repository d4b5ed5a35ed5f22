"""A sample of every membership and broadcast message."""

from p2pkit.core import Hello
from p2pkit.protocols import Cyclon, Gossipsub, HyParView, Plumtree
from p2pkit.protocols.hyparview import messages as h
from p2pkit.protocols.hyparview import node
from p2pkit.protocols.peer_sampling import messages as c
from p2pkit.protocols.plumtree import messages as p
from p2pkit.protocols.pubsub import messages as g

A, B = ("127.0.0.1", 6881), ("127.0.0.2", 6882)
TID, NUMBER = b"tid!", bytes(range(16))
SAMPLES = {
    HyParView: [
        Hello(6881), h.Join(), h.ForwardJoin(A, 6), h.Neighbor(urgent=True),
        h.NeighborReply(accepted=False), h.Disconnect(), h.Shuffle(A, 6, (A, B)),
        h.ShuffleReply((B,)), node.Flooded(b"n", 1, b"x"),
    ],
    Plumtree: [
        p.Gossip("t", b"n", 2, b"x"), p.IHave("t", ((NUMBER, 3),)), p.Prune("t"),
        p.Graft("t", NUMBER), p.Leave("t"),
    ],
    Gossipsub: [
        g.Subscriptions(("t",), ("u",)), g.Publish("t", b"n", 1, b"x"), g.Graft("t"),
        g.Prune("t", 60.0), g.IHave("t", (NUMBER,)), g.IWant((NUMBER,)),
    ],
    Cyclon: [
        c.Introduce(TID), c.Introduced(TID), c.Newcomer(A, 5), c.Welcome((A, 3)),
        c.Exchange(TID, ((A, 0), (B, 7))), c.ExchangeReply(TID, ()),
        c.Sample(TID, A, 5), c.Sampled(TID),
    ],
}  # fmt: skip
