"""A user of a demo scene in virtual time, who has the view's commands and picture."""

from contextlib import closing, contextmanager

from p2pkit.scenes.director import director
from p2pkit.scenes.start import start_scene
from p2pkit.view.model.picture import OperationScene
from p2pkit.view.sessions.messages import Settings
from p2pkit.view.sessions.session import Session


class User:
    def __init__(self, cluster, session):
        self.cluster, self.session = cluster, session
        self.sees_call_alone = False

    def do(self, command, **arguments):
        return self.session.run_command(command, arguments)

    def wait(self, seconds):
        self.cluster.advance(seconds)

    def until(self, check, timeout_s=30, step_s=0.25):
        for _ in range(round(timeout_s / step_s)):
            if found := check():
                return found
            self.wait(step_s)
        raise AssertionError(f"still false after {timeout_s} s")

    def pause_workload(self):
        self.do("work", on=False)
        self.wait(4)

    def isolate_picture(self):
        """Have `looks` show the latest action alone, while the workload runs."""
        self.sees_call_alone = True

    def clear(self):
        self.session.handle_message({"type": "clear"}, print)

    def act(self, action, node, ok=True, **values):
        """Press an action's button, and return the sentence that it ends with."""
        ended, listeners = [], director(self.cluster).listeners
        listeners.append(lambda one: one.name == action and ended.append(one))
        self.do("act", action=action, node=node, values=values)
        (outcome,) = self.until(lambda: ended, 90)
        listeners.pop()
        assert outcome.ok == ok, outcome.text
        return outcome.text

    def table(self, node, title):
        sections = self.do("details", node=node)["value"]
        return next(x["rows"] for x in sections if x["title"].startswith(title))

    def peers(self, node, title):
        return {peer for row in self.table(node, title) for peer in row["nodes"]}

    @property
    def scene(self):
        frames = self.session.controller.run.frame_builder
        self.wait(0)
        frames.emit_frame()
        assert not frames.scene.legend.error
        return frames.scene

    @property
    def looks(self):
        scene = self.scene
        if self.sees_call_alone and scene.legend.is_of_operation:
            self.session.catch_up()
            drawn = self.session.call_at(None)
            if steps := drawn.message.get("pictures"):
                scene = OperationScene(scene, steps, drawn.key)
        return scene.living_looks()

    def colored(self, color):
        return sorted(name for name, one in self.looks.items() if one.color == color)

    def arrows(self, name):
        """Return the ends of the drawn call's arrows that the legend gives a name."""
        self.session.catch_up()
        route = self.session.call_at(None).message["route"]
        (color,) = {row.color for row in route["legend"] if row.text == name}
        arrows = route["arrows"]
        if name == "led to the result":
            return [arrow[:2] for arrow in arrows if arrow.leads]
        return [arrow[:2] for arrow in arrows if arrow.color == color]

    @property
    def trails(self):
        return [trail for one in self.looks.values() for trail in one.trails]


@contextmanager
def using(scene, nodes=None, seed=7):
    with (
        start_scene(scene, nodes, seed=seed, carrier="virtual") as cluster,
        closing(Session(cluster, None, Settings())) as session,
    ):
        yield User(cluster, session)
