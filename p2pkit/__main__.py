"""Entry point of ``python -m p2pkit``, for when the script is not on the PATH."""

from p2pkit.cli.app import main

main()
