"""Bitcoin: a replicated ledger, secured by proof of work."""
