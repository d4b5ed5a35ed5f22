"""What a report shows of an attribute that holds a timer."""

from p2pkit.harness import Trial
from tests.harness.registers import CALLS, Local


class Retries(Local):
    def __init__(self, ctx, config):
        super().__init__(ctx, config)
        self.retry = None

    def write(self, value):
        self.retry = self.ctx.after(1000, lambda: None)


def test_the_recorded_state_shows_a_running_timer():
    played = Trial(Retries, CALLS, []).play(0, watched=True)

    assert {x.values["retry"] for x in played.states} == {"None", "'<active>'"}
