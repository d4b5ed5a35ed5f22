"""Run the live view's commands without a browser."""

from p2pkit.view.sessions.messages import Settings
from p2pkit.view.sessions.session import Session


class CommandRunner:
    """Runs commands on a session without its threads or a browser."""

    def __init__(self, cluster):
        self.session = Session(cluster, None, Settings())

    def __call__(self, name, **arguments):
        return self.session.run_command(name, arguments)

    def wait(self, ticks):
        for _ in range(ticks):
            self.session.controller.clock.tick()
        self.session.refresh()

    @property
    def about(self):
        return self.session.hello()["about"]


def follow(do, action, node="n03", **values):
    """Run an action until the view has its cost; return what the view is sent."""
    do("act", action=action, node=node, values=values)
    return await_cost(do)


def await_cost(do):
    cluster = do.session.cluster
    deadline_s = cluster.now() + 150
    while not (played := do.session.hello()["play"])["is_complete"]:
        assert cluster.now() < deadline_s
        cluster.advance(1)
        do.session.refresh()
    return played
