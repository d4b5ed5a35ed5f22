"""A room works for laptops that are isolated, behind NATs, and 40 ms away."""

import threading
import time
from contextlib import ExitStack
from functools import partial

import pytest

from p2pkit.classroom.labs.lab1_gossip import rumor_id
from p2pkit.core import ClusterError, topologies
from tests.cluster.room.machine import (
    LIMIT_S,
    call_all,
    converge,
    crowd_gets,
    crowd_puts,
    join,
    join_crowd,
    leave,
    next_warning,
    open_room,
    read_all,
    stored_keys,
    until,
)
from tests.cluster.room.wifi import (
    LECTURER_HOST,
    ROUND_TRIP_S,
    Wifi,
    probe,
    run_script,
    why_no_wifi,
)
from tests.support.private_network import needs_private_network

pytestmark = [
    pytest.mark.sockets,
    pytest.mark.slow,
    pytest.mark.timeout(180),
    needs_private_network,
]

IS_BEHIND_NAT = {"Ada": False, "Ben": True, "Cleo": False, "Dev": True}


@pytest.fixture(scope="module")
def machines(tmp_path_factory):
    if reason := why_no_wifi():
        pytest.skip(f"cannot build a Wi-Fi; it needs iproute2 and nftables: {reason}")
    with ExitStack() as stack:
        wifi = Wifi(stack, tmp_path_factory.mktemp("homes"))
        for name, is_behind_nat in IS_BEHIND_NAT.items():
            wifi.add_laptop(name, is_behind_nat=is_behind_nat)
        yield wifi


@pytest.fixture
def wifi(machines):
    yield machines
    for name, laptop in machines.laptops.items():
        machines.set_link(name, "up")
        laptop.run(leave)
    machines.lecturer.run(leave)


def open_for(wifi, class_name, nodes=None, **options):
    """Open a room, and return a function by which a student joins it."""
    options["listen"] = wifi.listen
    _, code = wifi.lecturer.run(open_room, class_name, nodes, **options)
    return lambda name: wifi.laptops[name].run(
        join, wifi.address, code, name, class_name
    )


def fill(wifi, class_name, nodes=None, **options):
    """Open a room, and return the laptops, which have taken its first seats in turn."""
    join_as = open_for(wifi, class_name, nodes, **options)
    for name in wifi.laptops:
        join_as(name)
    return list(wifi.laptops.values())


def test_laptops_reach_only_the_lecturer_and_some_through_a_nat(wifi):
    public = [host for name, host in wifi.hosts.items() if not IS_BEHIND_NAT[name]]

    def probe_all(name, laptop):
        others = set(wifi.hosts.values()) - {wifi.hosts[name]}
        seen_as = laptop.run(probe, [LECTURER_HOST], LIMIT_S)
        return seen_as | laptop.run(probe, others, 0.5)

    assert wifi.on_laptops(probe_all) == [
        {LECTURER_HOST: host} for host in wifi.hosts.values()
    ]
    assert sorted(wifi.lecturer.run(probe, [*wifi.hosts.values()], LIMIT_S)) == public


def test_a_call_takes_at_least_the_round_trip(wifi):
    join_as = open_for(wifi, "Rumor", 4)

    for name in "Ada", "Ben":
        join_as(name)
        for _ in range(5):
            began_s = time.monotonic()
            wifi.laptops[name].knows(b"")
            assert time.monotonic() - began_s >= ROUND_TRIP_S


@pytest.mark.parametrize(
    ("listing", "oracle", "settings"),
    [
        ("Kademlia", "connected", {"k": 3}),
        pytest.param("Chord", "ring", {}, marks=pytest.mark.thorough),
    ],
)
def test_every_guest_finds_every_guests_value(wifi, listing, oracle, settings):
    fill(wifi, listing, 6, **settings)
    wifi.lecturer.run(converge, oracle)

    keys = wifi.on_laptops(lambda name, laptop: laptop.put(name))

    values = [name.encode() for name in wifi.laptops]
    results = wifi.on_laptops(lambda _, laptop: [laptop.get(key) for key in keys])
    assert results == [values] * len(values)


@pytest.mark.thorough
def test_a_rumor_reaches_all(wifi):
    _, ben, *_ = fill(wifi, "Rumor", 5, k=100, round_s=0.05)

    rumor = ben.publish("storm")

    until(lambda: all(wifi.lecturer.run(call_all, "knows", rumor)))


@pytest.mark.thorough
@pytest.mark.parametrize("listing", ["Flooding", "RandomWalk"])
def test_a_search_crosses_guests(wifi, listing):
    _, ben, _, dev = fill(wifi, listing, topology=topologies.ring(4))
    dev.share("birch.mp3")

    hits = ben.search("birch")

    assert {hit.name for hit in hits} == {"birch.mp3"}


@pytest.mark.thorough
def test_the_solution_of_lab_1_spreads_a_rumor(wifi):
    _, ben, *_ = fill(wifi, "lab1_gossip", 6)

    ben.publish(b"hail")

    until(lambda: all(wifi.lecturer.run(call_all, "knows", rumor_id(b"hail"))))


@pytest.mark.thorough
def test_the_solution_of_lab_2_finds_a_title(wifi):
    ada, *_, dev = fill(wifi, "lab2_search", topology=topologies.ring(6))
    dev.share("Emma")

    ada.search("Emma")

    until(lambda: ada.found("Emma") == 1)


@pytest.mark.thorough
def test_the_solution_of_lab_3_forms_a_ring(wifi):
    fill(wifi, "lab3_chord", 6, bits=24)

    wifi.lecturer.run(converge, "ring")

    ids = list(wifi.lecturer.run(read_all, "id").values())
    owners = wifi.on_laptops(lambda _, laptop: [laptop.lookup(key).id for key in ids])
    assert owners == [ids] * len(owners)


@pytest.mark.thorough
def test_the_solution_of_lab_4_stores_and_finds_a_value(wifi):
    ada, *others = fill(wifi, "lab4_kademlia", 6, k=2)
    wifi.lecturer.run(converge, "buckets")

    ada.put(77, b"song")

    until(lambda: all(laptop.get(77) == b"song" for laptop in others))


@pytest.mark.parametrize(
    ("name", "is_back_early"),
    [
        ("Ben", False),
        pytest.param("Ben", True, marks=pytest.mark.thorough),
        pytest.param("Ada", False, marks=pytest.mark.thorough),
        pytest.param("Ada", True, marks=pytest.mark.thorough),
    ],
)
def test_a_laptop_without_a_link_is_down_until_the_link_is_back(
    wifi, name, is_back_early
):
    join_as = open_for(wifi, "Kademlia", 4)
    seat = join_as(name)
    join_as("Cleo")
    laptop = wifi.laptops[name]
    before = laptop.put("before")

    wifi.set_link(name, "down")

    began_s = time.monotonic()
    until(lambda: wifi.lecturer.run(read_all, "state")[name] == "dead")
    assert time.monotonic() - began_s < 15  # 6 s on an idle machine
    if is_back_early:
        wifi.set_link(name, "up")
    key = wifi.laptops["Cleo"].put("meanwhile")
    assert "reconnects by itself" in laptop.run(next_warning)
    assert time.monotonic() - began_s < 30  # at most 15 s on an idle machine
    wifi.set_link(name, "up")
    assert laptop.get(key) == b"meanwhile"
    assert laptop.run(stored_keys) >= {before}
    assert wifi.lecturer.run(read_all, "state")[name] == "alive"
    assert join_as(name) == seat


@pytest.mark.thorough
@pytest.mark.timeout(900)
def test_forty_guests_lose_no_value_in_gaps_on_either_side(wifi):
    _, code = wifi.lecturer.run(open_room, "Kademlia", 42, k=3, listen=wifi.listen)
    names = {
        name: [f"{name} {number}" for number in range(10)] for name in wifi.laptops
    }
    for name, laptop in wifi.laptops.items():
        laptop.run(join_crowd, wifi.address, code, names[name], "Kademlia")
    wifi.lecturer.run(converge, "connected")
    keys = {name: laptop.run(crowd_puts) for name, laptop in wifi.laptops.items()}
    author = dict(zip(names, reversed(names), strict=True))
    values = [[text.encode() for text in names[author[name]]] for name in names]

    for gap_s in 8, 30, 90:
        for set_link in wifi.set_lecturers_link, partial(wifi.set_link, "Ben"):
            set_link("down")
            threading.Event().wait(gap_s)  # the gap itself, not a wait for a condition
            assert wifi.lecturer.run(read_all, "state")["Ben 0"] == "dead"
            set_link("up")

            until(lambda: {*wifi.lecturer.run(read_all, "state").values()} == {"alive"})
            found = wifi.on_laptops(
                lambda name, laptop: laptop.run(crowd_gets, keys[author[name]])
            )
            assert found == values, f"after {gap_s} s of {set_link}"


@pytest.mark.parametrize(
    "host",
    [
        pytest.param("192.168.2.1", id="another network"),
        pytest.param(
            "192.168.1.4", id="an isolated client", marks=pytest.mark.thorough
        ),
    ],
)
def test_a_join_without_a_route_says_why(wifi, host):
    assert_finds_no_route(wifi.laptops["Ada"], f"{host}:7070")


@pytest.mark.thorough
def test_a_join_through_a_firewall_says_why(wifi):
    firewall = """
    nft add table ip firewall
    nft 'add chain ip firewall in { type filter hook input priority 0; }'
    nft add rule ip firewall in tcp dport 7000 drop
    """
    run_script(wifi.lecturer.enter, firewall)

    assert_finds_no_route(wifi.laptops["Ben"], f"{LECTURER_HOST}:7000")


def assert_finds_no_route(laptop, address):
    began_s = time.monotonic()
    with pytest.raises(ClusterError, match=f"there is no route to {address}: check"):
        laptop.run(join, address, "0" * 12, "Ada", "Kademlia")
    assert time.monotonic() - began_s < 15  # at most 5 s on an idle machine
