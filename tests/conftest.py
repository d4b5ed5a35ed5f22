"""What every test shares: an ordinary user, and how hypothesis picks its examples."""

import gc

from hypothesis import settings

from tests.ordinary_user import ordinary_user

__all__ = ["ordinary_user"]

# The same examples every time, so that a failure repeats itself; what failed is
# printed as a line to paste. `make thorough` tries the usual hundred of "many".
# New examples: pytest --hypothesis-profile=explore
settings.register_profile("many", derandomize=True, deadline=None, print_blob=True)
settings.register_profile("repeat", settings.get_profile("many"), max_examples=40)
settings.register_profile("explore", max_examples=1000, deadline=None, print_blob=True)
settings.load_profile("repeat")

gc.set_threshold(20_000)  # at the usual 700, a tenth of the time goes into collecting


def pytest_collection_finish() -> None:
    """Spare each collection of garbage the look through all that is loaded."""
    gc.freeze()
