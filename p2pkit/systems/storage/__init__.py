"""Replicated storage: erasure coding (``protocol``), ``dynamo`` and ``crdt``."""
