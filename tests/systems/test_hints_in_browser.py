"""The hints of every demo can be followed in one page, in order, on both backends."""

import pytest

from tests.support.sizes import thorough
from tests.systems.page_user import using_page
from tests.systems.test_hints import STEPS

pytestmark = pytest.mark.browser

QUICK = "gnutella", "virtual"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("scene", "carrier"),
    [
        pytest.param(scene, carrier, marks=[thorough] * ((scene, carrier) != QUICK))
        for carrier in ("virtual", "real")
        for scene in STEPS
    ],
)
def test_hints_can_be_followed_in_the_page(scene, carrier, visitor, tmp_path):
    _, steps = STEPS[scene]
    with using_page(scene, carrier, visitor, tmp_path) as user:
        user.wait(1)
        steps(user)
