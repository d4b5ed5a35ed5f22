"""Which node acts when the reader runs a guide's action."""

from collections.abc import Container

from p2pkit.core.description import Actor, Stage


def all_nodes(stage: Stage) -> dict[str, Actor]:
    """Return the nodes by name, the dead ones too."""
    return {seat.name: stage[seat.index] for seat in stage.seats}


def choose_actor(stage: Stage, unfit: Container[str] = ()) -> str:
    """Return the name of a live node, if possible not among `unfit`.

    After a kill or a restart it is the node that acted last, so that the reader sees
    what has changed. Otherwise it is another one.
    """
    last = stage.memory.get("actor")
    alive = [node.name for node in stage.alive]
    fit = [name for name in alive if name not in unfit] or alive
    if last not in fit or stage.memory.get("alive") == alive:
        last = stage.rng.choice([name for name in fit if name != last] or fit)
    stage.memory["actor"] = last
    return str(last)


def note_action(stage: Stage, actor: str) -> None:
    """Remember which node acts, and among which nodes."""
    stage.memory["actor"] = actor
    stage.memory["alive"] = [node.name for node in stage.alive]
