"""SWIM compared with its papers, in virtual time: rows too slow for `make test`.

The same as ``p2pkit bench swim``; name variants to run only those.
"""

from __future__ import annotations

import argparse

from benchmarks.report import report_rows
from p2pkit.classroom.published.swim import VARIANTS, rows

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
