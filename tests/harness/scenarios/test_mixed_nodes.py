"""A scenario can set node addresses, and run other classes on some nodes."""

from p2pkit.classroom.labs.lab7_sybil_eclipse.keeper import Keeper
from p2pkit.classroom.labs.lab7_sybil_eclipse.scenarios import Mute, trusted
from p2pkit.classroom.labs.lab7_sybil_eclipse.wire import Config
from p2pkit.harness import Scenario, play_whole

PLACES = ((7, 1), (7, 2), (9, 1))


def scenario_of(**changes: object) -> Scenario:
    given = {"nodes": 3, "seed": 7, "config": Config(), "lasts_s": 2.0, **changes}
    return Scenario(**given)  # type: ignore[arg-type]


def test_places_option_sets_node_addresses_in_any_subnet() -> None:
    scenario = scenario_of(places=PLACES)

    hosts = [scenario.but(subnet=77).address(node)[0] for node in range(3)]

    assert hosts == ["127.77.7.1", "127.77.7.2", "127.77.9.1"]


def test_address_defaults_to_the_node_index() -> None:
    assert scenario_of(nodes=300).address(258)[0] == "127.1.1.2"


def test_selected_nodes_run_another_class_than_the_one_under_test() -> None:
    keeper, mute = trusted(Keeper), trusted(Mute)

    run = play_whole(keeper, scenario_of(others={1: mute}, ids=(1, 2, 3)))

    assert [type(node.protocol) is mute for node in run.nodes] == [False, True, False]


def test_class_under_test_receives_the_addresses_of_other_classes() -> None:
    met = []

    class Curious(trusted(Keeper)):  # type: ignore[misc]
        @classmethod
        def _register_peer(cls, address: object) -> None:
            met.append(address)

    scenario = scenario_of(others={1: trusted(Mute)}, ids=(1, 2, 3), places=PLACES)
    play_whole(Curious, scenario)

    assert met == [("127.1.7.2", 7000)]
