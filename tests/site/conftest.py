"""The fixtures of the browser tests."""

from tests.browser.conftest import browser, visitor  # noqa: F401
