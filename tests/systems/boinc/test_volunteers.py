"""Volunteer computing in virtual time: cost and error rate of each policy."""

import threading

import pytest
from matplotlib.figure import Figure

from p2pkit.core import LocalProtocolError
from p2pkit.harness.zoo import BUGS, WHOLE, without
from p2pkit.sim import Simulation
from p2pkit.systems.boinc import pictures, volunteers
from p2pkit.systems.boinc.experiments import vote
from p2pkit.systems.boinc.protocol import Boinc, Refused
from p2pkit.systems.boinc.protocol.replication import wrong_probability


def project(size=8, seed=7, **settings):
    """Return a virtual project; its cluster raises if a node crashes."""
    return volunteers.Project(size, carrier="virtual", seed=seed, **settings)


def large(*values):
    return pytest.param(*values, marks=[pytest.mark.thorough, pytest.mark.timeout(900)])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("quorum", "units"), [(1, 3600), (2, 8000), large(3, 15_000), large(4, 27_000)]
)
def test_majority_vote_error_rate_matches_the_closed_form(quorum, units):
    got = vote(units, quorum=quorum, colluding=1, lie_probability=0.2)

    # 10 % is three standard errors at these sizes.
    assert got.wrong == pytest.approx(wrong_probability(0.2, quorum), rel=0.1)
    assert quorum <= got.cost <= 2 * quorum - 1


@pytest.mark.slow
@pytest.mark.parametrize(("units", "margin"), [(500, 0.4), large(8000, 0.1)])
def test_error_rate_matches_the_closed_form_with_the_full_protocol(units, margin):
    with project(20, colluding=1, lie_probability=0.2) as crowd:
        results = crowd.map(abs, range(units))
        wrong = crowd.report().wrong(range(units))

    assert wrong == [i for i, one in enumerate(results) if one != i]
    assert len(wrong) / units == pytest.approx(0.104, rel=margin)


def test_adaptive_replication_is_as_accurate_at_near_single_copy_cost():
    got = vote(4000, hosts=20, quorum=4, colluding=0.2, adaptive=True)

    assert got.wrong <= wrong_probability(0.2, 4)
    assert got.cost <= 1.3


@pytest.mark.slow
def test_spot_checks_invalidate_all_results_of_a_colluding_majority():
    with project(10, colluding=0.6, spot_probability=0.3, gflops=1) as crowd:
        results, report = crowd.map(abs, range(100)), crowd.report()

    assert results == list(range(100))
    for host in report.hosts:
        is_liar = report.kinds[host.name] == "colluding"
        assert host.is_banned == is_liar == (host.credit < 1e-9)


def test_homogeneous_redundancy_avoids_extra_copies_due_to_rounding():
    assert vote(300, platforms=3).cost > 2.7
    assert vote(300, platforms=3, homogeneous=True).cost == 2


def test_work_unit_switches_platform_if_no_quorum_is_reachable():
    with project(seed=1, platforms=3, homogeneous=True, lying=0.25) as crowd:
        assert crowd.map(abs, range(30)) == list(range(30))


@pytest.mark.slow
@pytest.mark.parametrize("size", [200, large(10_000)])
def test_all_work_units_finish_efficiently_under_churn(size):
    with project(size, churn=True, gflop=20_000, quorum=1) as crowd:
        assert crowd.map(abs, range(5 * size)) == list(range(5 * size))
        assert 0.8 <= crowd.efficiency() <= 1


def test_each_task_is_credited_once_across_a_server_restart():
    with project(gflop=5) as crowd:
        crowd.cluster.at(crowd.cluster.now() + 3, "kill", 0, lasts_s=5)
        results, report = crowd.map(abs, range(40)), crowd.report()

    assert results == list(range(40))
    assert sum(host.credit for host in report.hosts) == 40 * 2 * 5


def test_job_that_raises_does_not_affect_other_results():
    with project() as crowd:
        with pytest.raises(volunteers.JobFailed, match=r"input 1 .*ZeroDiv") as caught:
            crowd.map(lambda x: 1 / x, [1, 0, 4])

        assert caught.value.results[::2] == [1, 0.25]
        assert crowd.report().counts == {"job raised": 1}
        assert crowd.map(str, []) == []


@pytest.mark.parametrize(
    ("size", "settings", "job", "said"),
    [
        (0, {}, abs, "bring more volunteers"),
        (1, {}, abs, "lower the quorum"),
        (3, {"lying": 1}, abs, "2 equal results"),
        (2, {"vanishing": 1, "deadline_s": 5}, abs, "none of 0 hosts"),
        (2, {}, lambda _: __import__("not_there"), "No module named 'not_there'"),
        (4, {"max_output_bytes": 5}, bytes, "max_output_bytes is 5"),
        (4, {}, lambda _: object(), "cannot travel"),
    ],
)
def test_job_that_cannot_finish_raises_a_descriptive_error(size, settings, job, said):
    with pytest.raises(volunteers.JobFailed, match=said):
        volunteers.map(job, range(20), size, carrier="virtual", seed=7, **settings)


@pytest.mark.slow
def test_unsendable_job_raises_and_the_project_stays_usable():
    lock = threading.Lock()
    with project() as crowd:
        for job, inputs, said in [
            (lambda _: lock, [1], "cannot serialize the function"),
            (abs, [lock], "inputs cannot be sent"),
            (len, ["x" * 3_000_000], "an input has 3000002 bytes"),
        ]:
            with pytest.raises(LocalProtocolError, match=said):
                crowd.map(job, inputs)
        with pytest.raises(volunteers.JobFailed, match="timeout_s"):
            crowd.map(abs, range(500), timeout_s=1)

        assert crowd.map(abs, [-1]) == [1]


@pytest.mark.slow
def test_volunteer_refuses_to_run_a_tampered_program():
    records = []
    sim = Simulation(seed=7, on_record=records.append)
    server, guest = (sim.add(f"n{i}", Boinc, ("127.0.0.1", i)) for i in (1, 2))
    server.protocol.bootstrap([])
    guest.protocol.bootstrap([server.me.address])
    name = server.protocol.submit(b"compute = bytes # a", [b"1"])
    batch, computed = server.protocol.project.db.batches[name], []

    for batch.program in (b"compute = bytes # b", b"compute = bytes # a"):
        sim.advance(30)
        computed.append(guest.protocol.machine.computed)

    reasons = {one.event.reason for one in records if isinstance(one.event, Refused)}
    assert (computed, reasons) == ([0, 1], {"program not signed"})


def test_the_same_seed_gives_the_same_run():
    def digest(seed):
        with project(seed=seed, lying=0.25) as crowd:
            crowd.map(abs, range(10))
            return crowd.cluster.trace.digest()

    assert digest(7) == digest(7) != digest(8)


@pytest.mark.slow
def test_trial_passes_only_with_every_safeguard():
    assert WHOLE["boinc"].seeds(range(2)).failed == []
    assert all(without("boinc", x).seeds(5, stops=True).failed for x in BUGS["boinc"])


@pytest.mark.slow
def test_pictures_show_each_task_each_wrong_result_and_each_host():
    with project(colluding=0.4, gflops=1) as crowd:
        results, report = crowd.map(abs, range(30)), crowd.report()
    wrong = sum(one != i for i, one in enumerate(results))
    a, b, c, d = Figure().subplots(4)

    bars = pictures.tasks(report, a).patches
    marks = pictures.slipped(report, range(30), b).get_legend_handles_labels()[1]
    dots = pictures.credit(report, c).collections
    accepted = pictures.states(report, d).collections[0].get_paths()[0].vertices

    assert len(bars) == round(30 * report.cost)
    assert f"wrong, and accepted: {wrong}" in marks
    assert [len(one.get_offsets()) for one in dots] == [3, 5]
    assert accepted[:, 1].max() == 30
