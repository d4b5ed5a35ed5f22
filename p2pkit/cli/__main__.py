"""Entry point for ``python -m p2pkit.cli``, for when `p2pkit` is not on the PATH."""

from p2pkit.cli.app import main

main()
