"""Vivaldi compared with serf's tests: distance errors on five known networks.

The same as ``p2pkit bench vivaldi``; name variants to run only those.
"""

from __future__ import annotations

import argparse

from benchmarks.report import report_rows
from p2pkit.classroom.published.vivaldi import VARIANTS, rows

SEED = 7


def main() -> None:
    """Read the arguments and measure."""
    parser = argparse.ArgumentParser(description=__doc__)
    names = ", ".join(VARIANTS)
    parser.add_argument("variants", nargs="*", metavar="VARIANT", help=names)
    for name in parser.parse_args().variants or VARIANTS:
        report_rows(rows(name, seed=SEED))


if __name__ == "__main__":
    main()
