"""Trials: seeded runs under random workloads and faults. Read ``trial.py`` first."""
