"""Shared test setup: the unprivileged-user fixture and the hypothesis profiles."""

import gc

from hypothesis import settings

from tests.ordinary_user import ordinary_user

__all__ = ["ordinary_user"]

# The same examples every time, so that failures are reproducible; a failing example is
# printed ready to paste. `make thorough` uses "many", with the default of 100. For new
# examples: pytest --hypothesis-profile=explore
settings.register_profile("many", derandomize=True, deadline=None, print_blob=True)
settings.register_profile("repeat", settings.get_profile("many"), max_examples=40)
settings.register_profile("explore", max_examples=1000, deadline=None, print_blob=True)
settings.load_profile("repeat")

gc.set_threshold(20_000)  # at the usual 700, a tenth of the time goes into collecting


def pytest_collection_finish() -> None:
    """Exclude everything loaded so far from garbage collection, for speed."""
    gc.freeze()
