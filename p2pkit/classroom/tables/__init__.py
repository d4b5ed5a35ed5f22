"""Reproductions of published results, with one module per protocol family."""
