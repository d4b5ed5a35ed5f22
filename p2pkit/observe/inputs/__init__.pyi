from .readers import MAX_FILE_BYTES, read_churn, read_links, read_topology, read_trace

__all__ = [
    "MAX_FILE_BYTES", "read_churn", "read_links", "read_topology", "read_trace",
]  # fmt: skip
