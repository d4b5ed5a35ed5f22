"""The settings of eDonkey peers and servers."""

from typing import Annotated, Literal

from msgspec import Meta

from p2pkit.core import Settings

PART_BYTES = 9_728_000

Count = Annotated[int, Meta(ge=1)]
PositiveFloat = Annotated[float, Meta(gt=0)]


class EdonkeyConfig(Settings, frozen=True, kw_only=True):
    """Settings of `Edonkey` and `Ed2kServer`; sizes are eMule's, times are shorter."""

    # With ``auto``, a node that joins through no contact is the server
    role: Literal["auto", "peer", "server"] = "auto"
    # A file's hash depends on it, so other clients work only with the default
    part_bytes: Count = PART_BYTES
    firewalled: bool = False  # refuse incoming connections, which earns a low id
    max_upload: PositiveFloat | None = None  # bytes per second, of all slots together
    slots: Annotated[int, Meta(ge=0)] = 4  # concurrent uploads; 0 is a free rider
    credits: bool = True  # whether a peer's uploads to us raise its queue score
    credit_bytes: Count = 1 << 20  # the unit of the credit formula
    timeout_s: PositiveFloat = 30.0  # for a reply, and for data in an open slot
    probe_s: PositiveFloat = 5.0  # for the server's test connection to a new client
    retry_s: PositiveFloat = 2.0  # before the first retry of a server or a source
    sources_s: PositiveFloat = 300.0  # maximum interval between requests for sources
    give_up_s: PositiveFloat = 30.0  # time without a usable source until failure
    queue_s: PositiveFloat = 3600.0  # maximum wait in an upload queue
    max_files: Count = 5_000  # shared by one peer
    max_indexed: Count = 100_000  # offers that a server keeps in total
