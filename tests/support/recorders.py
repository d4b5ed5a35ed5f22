"""The `Recorder` fixture: a sent message that the test did not read fails it."""

import pytest

from tests.support.recorder import Recorder


@pytest.fixture
def recorders():
    """Return a factory of recorders; teardown checks them for unread messages."""
    made = []

    def make(*arguments, **named):
        made.append(Recorder(*arguments, **named))
        return made[-1]

    yield make

    unread = [message for recorder in made for message in recorder.sent]
    assert unread == [], "messages that the test did not expect"
