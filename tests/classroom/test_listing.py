import pytest

from p2pkit.classroom import listing
from p2pkit.core import LabError, requests


def test_source_listing_of_a_module_matches_the_installed_file():
    shown = listing("p2pkit.core.requests")

    with open(requests.__file__, encoding="utf-8") as file:
        assert repr(shown) == file.read()


def test_method_is_shown_alone_with_its_file_and_lines():
    shown = listing("p2pkit.core.requests", "Requests.ask")

    assert str(shown).startswith("    def ask(")
    assert "def settle" not in str(shown)
    page = shown._repr_html_()
    assert "requests.py, lines" in page
    assert "<script" not in page


def test_listing_includes_decorators():
    assert "@classmethod" in str(listing("p2pkit.core.addresses", "Id.parse"))


@pytest.mark.parametrize("name", ["nonsense", "no.such.module", "../etc", ""])
def test_rejects_an_unknown_listing(name):
    with pytest.raises(LabError, match="there is no listing"):
        listing(name)


def test_listing_error_for_an_unknown_member_lists_the_choices():
    with pytest.raises(LabError, match=r"it has .*Id\.parse"):
        listing("p2pkit.core.addresses", "Id.nonsense")
