"""Run the cell that replays a cluster, and compare the two clusters."""

from p2pkit.cluster.control.in_flight import in_flight


def state(cluster):
    """Return the time, deliveries, events, node states and messages in flight."""
    return (
        cluster.run.carrier.state(),
        cluster.trace.digest(),
        repr(cluster.snapshot(details=True)),
        [one[:4] for one in in_flight(cluster.run)],
    )


def run_cell(source, **names):
    exec(source, names)  # the cell is what is tested
    return names["cluster"]
