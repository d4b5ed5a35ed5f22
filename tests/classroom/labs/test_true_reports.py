"""For common mistakes, each line of a report agrees with what the code did."""

import re
from dataclasses import replace

import pytest

from p2pkit.classroom.labs import LabSession, find
from p2pkit.classroom.labs.check_report import CheckReport
from p2pkit.core import LabError
from p2pkit.harness import LocalSubject, Verdict, ask
from p2pkit.harness.scenarios.comparison import abridged
from tests.classroom.labs.solved_classes import names_with

pytestmark = pytest.mark.slow


def report(slug, check_id, names):
    verdict = LabSession(find(slug), names)._examine(check_id)
    return CheckReport(find(slug)[check_id], verdict, 0.0)


def test_a_requirement_with_nothing_to_observe_is_reported_as_not_tested():
    slug = "lab5_failure_detection"
    names = names_with(slug, ("heartbeat", "self.ctx.send(peer, Beat())", "pass"))

    silent = report(slug, "1.1", names)

    assert silent.verdict.share == 0
    for text in repr(silent), silent._repr_html_():
        assert "not tested: no member is declared dead before the timeout" in text
        assert "reason: it sends no heartbeat" in text
        assert "s of silence, it declared" not in text


def test_a_passed_requirement_of_the_solution_quotes_no_error():
    slug = "lab6_bandwidth"

    assert "an error" not in repr(report(slug, "2.3", names_with(slug)))


def test_a_peer_that_remembers_no_liar_is_not_said_to_remember_all():
    slug = "lab8_swarm"
    test = "hash_of(piece.data) != self.config.hashes[piece.number]"

    text = repr(report(slug, "2.1", names_with(slug, ("taker", test, "False"))))

    assert "met: ties are broken at random" in text
    assert "is remembered" not in text


@pytest.mark.parametrize(
    ("slug", "check_id", "answer", "text"),
    [
        ("lab6_bandwidth", "6.1", {"answer_1": 24.2}, "a quarter as the number 0.25"),
        ("lab6_bandwidth", "6.2", {"answer_2": b"reply"}, "give text"),
        ("lab6_bandwidth", "6.4", {"answer_4": "815"}, "give a number"),
        ("lab7_sybil_eclipse", "8.4", {"answer_4": "97%"}, "the text '97%' in place"),
        ("lab11_packets", "6.1", {"answer_1": [90]}, "type list in place of a number"),
    ],
)
def test_an_answer_of_another_type_or_unit_gets_a_hint(slug, check_id, answer, text):
    assert text in repr(report(slug, check_id, answer))


def test_members_that_bury_a_live_one_are_drawn_so():
    slug = "lab5_failure_detection"
    hasty = names_with(slug, ("swim", "self.config.suspicion_s", "0.1"))

    def states(names):
        run = LabSession(find(slug), names, ticket="ada").run()
        return {x.color for x in run.playback().graph().graph["scene"].looks.values()}

    assert "declared a live member dead" in states(hasty)
    assert "declared a live member dead" not in states(names_with(slug))


def test_the_run_of_a_node_without_lookups_names_the_missing_stages():
    lab = find("lab13_project")
    names = names_with(lab.slug)
    names["Node"].on_command = lambda *_: None

    with pytest.raises(LabError, match="stages 5 and 6"):
        lab.experiment(LocalSubject(names), lab.case("9.2", "generic"))


NO_HOP = "flood", "query.hops + 1", "query.hops"
NO_OFFSET = "distance", "bit_length() - 1", "bit_length()"
NO_TABLE = (
    "table",
    "            bucket.append(peer)\n        else",
    "            pass\n        else",
)
NO_PING = "table", "self.spawn(self.make_room(bucket, peer))", "pass"
TO_SENDER = "flood", "send(query.asker", "send(sender"
NO_NEXT_HOP = "ring", "self.next_hop(find.key)", "self.successor"
NO_LIAR = "taker", "liars.add(sender)", "liars.add(piece.number)"
SWAPPED = "prober", "ask(peer, Ping(tag))", "ask(Ping(tag), peer)"
STORED = "self.has[piece.number] = piece.data"


@pytest.mark.parametrize(
    ("slug", "check_id", "edit", "text"),
    [
        ("lab8_swarm", "1.1", ("taker", STORED, STORED[:-5]), "is of type Piece"),
        (
            "lab8_swarm",
            "1.1",
            ("taker", "= piece.data", "= hash_of(piece.data)"),
            "is the hash of the data",
        ),
        (
            "lab8_swarm",
            "1.2",
            ("taker", "self.ctx.emit(Got(piece.number))", "pass"),
            "  met: a duplicate piece",
        ),
        ("lab2_search", "1.5", NO_HOP, "hops=1; the lowest was hops=0"),
        (
            "lab2_search",
            "1.1",
            ("flood", "ttl > 0", "ttl < 0"),
            "not tested: a query goes only",
        ),
        (
            "lab2_search",
            "3.2",
            ("walkers", "walk.steps - 1", "walk.steps - 2"),
            "steps=2, hops=6) from neighbor 0, it sent nothing",
        ),
        ("lab2_search", "1.5", NO_HOP, "pass 1.1 first"),
        ("lab2_search", "1.3", TO_SENDER, "not met: at a TTL of 1"),
        (
            "lab3_chord",
            "1.1",
            ("within", "<= whole", "< whole"),
            "returned False",
        ),
        (
            "lab4_kademlia",
            "2.1",
            NO_OFFSET,
            "1.1 first, which requires: `bucket_number`",
        ),
        ("lab4_kademlia", "2.1", NO_PING, "not tested: if it answers it stays"),
        ("lab4_kademlia", "2.1", NO_TABLE, "bucket 20 is []"),
        ("lab4_kademlia", "2.2", NO_TABLE, "pass 2.1 first"),
        ("lab3_chord", "2.1", NO_NEXT_HOP, "forward to `self.next_hop(find.key)`"),
        ("lab3_chord", "3.1", NO_NEXT_HOP, "pass 2.1 first"),
        ("lab8_swarm", "1.2", NO_LIAR, "add `sender` to `self.liars`"),
        ("lab5_failure_detection", "2.1", SWAPPED, "the peer comes first"),
    ],
)
def test_a_mistake_of_one_line_is_named(slug, check_id, edit, text):
    printed = repr(report(slug, check_id, names_with(slug, edit)))

    assert text in printed
    assert "invent" not in printed


LAB5 = "lab5_failure_detection"
LAB6 = "lab6_bandwidth"
SILENCE = "self.ctx.now() - self.heard_s.get(peer, self.started_s)"
NO_FALSE = "new.incarnation > old.incarnation"


@pytest.mark.parametrize(
    ("slug", "check_id", "edit", "text"),
    [
        (
            LAB6,
            "3.1",
            ("split", "at + 4 : end", "at : end - 4"),
            "[b'', b'\\x00', b'']",
        ),
        (LAB6, "1.2", ("read-headers", "len(frame) - length", "14"), "'ethernet'"),
        (LAB6, "2.2", ("kind", 'get(b"y"), bytes', 'get("y"), bytes'), "returned None"),
        (LAB5, "3.1", ("overrides", NO_FALSE, f"{NO_FALSE} or None"), "returned None"),
        (LAB5, "2.1", ("prober", "not ack.done", "ack.done"), "not tested: no node is"),
        (LAB5, "1.1", ("heartbeat", SILENCE, f"-({SILENCE})"), "dead: no member"),
        (
            LAB5,
            "2.2",
            ("prober", "return Ack(request.tag)", "Ack(request.tag)"),
            "from neighbor 5, it sent nothing",
        ),
        (
            "lab3_chord",
            "2.2",
            ("ring", "self.successor = new", "pass"),
            "its successor is",
        ),
        (
            "lab4_kademlia",
            "2.2",
            ("table", "one.id, target))", "one.id, target), reverse=True)"),
            "ranked by rising distance",
        ),
        (
            "lab7_sybil_eclipse",
            "1.2",
            ("price", "slots * nodes", "nodes"),
            "price(36, 4, 8) returned 9.0",
        ),
        (
            "lab7_sybil_eclipse",
            "2.1",
            ("liar", "return Found(", "Found("),
            "it sent nothing",
        ),
        (
            "lab8_swarm",
            "1.1",
            ("taker", "hash_of(piece.data) !=", "piece.data !="),
            "valid piece 5, it put the sender into `self.liars`",
        ),
        (
            "lab8_swarm",
            "1.1",
            ("taker", "self.ctx.emit(Got(piece.number))", "Have, Got(piece.number)"),
            "`self.ctx.emit(Got(number))`",
        ),
        (
            "lab13_project",
            "1.1",
            ("bencode", 'b"i%de"', 'b"%de"'),
            "expected: b'i0e'",
        ),
    ],
)
def test_a_report_shows_what_the_code_did(slug, check_id, edit, text):
    assert text in repr(report(slug, check_id, names_with(slug, edit)))


@pytest.mark.parametrize(
    ("slug", "check_id", "edit", "claim"),
    [
        ("lab1_gossip", "2.2", ("monger", "replies <", "replies <="), "a cold rumor"),
        ("lab1_gossip", "2.2", ("monger", "replies <", "replies <="), "each rumor has"),
        (LAB5, "3.2", ("swim", "incarnation + 1", "incarnation"), "an old suspicion"),
        ("lab8_swarm", "2.1", ("picker", "min(copies", "max(copies"), "ties are"),
        ("lab9_volunteers", "1.1", ("voter", "agreeing >=", "agreeing >"), "a result"),
        (
            "lab13_project",
            "4.1",
            ("node", ".to_bytes(2)", ".to_bytes(2, 'little')"),
            "a node that sent a query",
        ),
    ],
)
def test_right_code_is_not_blamed_for_an_earlier_failure(slug, check_id, edit, claim):
    text = repr(report(slug, check_id, names_with(slug, edit)))

    assert f"not tested: {claim}" in text


def test_keys_in_another_order_are_not_shown_as_the_mistake():
    names = names_with("lab3_chord")
    right = names["handed_over"]
    names["handed_over"] = lambda *args: right(*args)[:0:-1]

    text = repr(report("lab3_chord", "1.2", names))

    assert re.search(r"returned \d+ keys?; missing: \[\d+\]\n", text)


def test_a_part_of_a_result_is_shown_as_a_part():
    names = names_with(LAB6, ("read-headers", "port, 'big'", "port, 'little'"))

    assert ":6881', ...}" in repr(report(LAB6, "1.1", names))


def test_a_packet_with_swapped_ports_is_shown_without_advice_on_a_cluster():
    slug = "lab11_packets"
    swapped = "forge", "victim[1], dport=server[1]", "server[1], dport=victim[1]"

    text = repr(report(slug, "3.1", names_with(slug, swapped)))

    assert "returned one from ('127." in text
    assert "cluster" not in text


def test_a_field_that_is_always_wrong_is_reported_once():
    slug = "lab11_packets"
    names = names_with(slug, ("layer", "LEShortField", "ShortField"))

    assert repr(report(slug, "1.1", names)).count("not met") == 1


def test_a_long_list_is_cut_between_its_items():
    assert abridged([1234567] * 50).endswith(" 1234567, ... (50 items)")


def test_a_function_that_is_always_wrong_is_wrong_in_all_calls():
    names = {"distance": lambda a, b: -1, "bucket_number": lambda a, b: -1}

    text = repr(report("lab4_kademlia", "1.1", names))

    assert "wrong in 263 of 263 calls; distance(" in text


def test_a_reply_that_is_too_long_asks_for_no_edit_of_the_labs_codec():
    slug = "lab4_kademlia"

    text = repr(report(slug, "2.2", names_with(slug, ("table", "[:count]", ""))))

    assert "send less" in text
    assert "max_bytes" not in text


def test_a_field_of_the_wrong_type_is_not_blamed_on_the_labs_message():
    slug = "lab2_search"
    swapped = "flood", "Hit(query.text, hops)", "Hit(hops, query.text)"

    text = repr(report(slug, "1.3", names_with(slug, swapped)))

    assert "Hit.text is declared as str, but holds 3" in text
    assert "annotation" not in text


def test_a_replay_is_offered_only_if_a_node_ran():
    lab = find(LAB6)
    verdict = Verdict((ask("it parses", False),), events=("frame 1",))
    check = replace(lab["1.1"], judge=lambda *_: verdict)
    silent = names_with(LAB5, ("heartbeat", "self.ctx.send(peer, Beat())", "pass"))

    without_nodes = check.examine(LocalSubject({}), lab.case("1.1", "generic"))

    assert "replay" not in CheckReport(check, without_nodes, 0.0)._repr_html_()
    assert "replay" in report(LAB5, "1.1", silent)._repr_html_()


@pytest.mark.parametrize(
    ("slug", "check_id", "edit", "is_offered"),
    [
        ("lab13_project", "2.1", ("node", "[204, ", "[203, "), False),
        ("lab2_search", "1.5", NO_HOP, True),
    ],
)
def test_lines_are_offered_only_if_a_replay_has_them(slug, check_id, edit, is_offered):
    html = report(slug, check_id, names_with(slug, edit))._repr_html_()

    assert "lab.replay" in html
    assert ("code=True" in html) == is_offered


def test_a_replay_shows_what_a_given_method_changes():
    slug = "lab2_search"
    session = LabSession(find(slug), names_with(slug))

    first, *_ = session.replay("1.3", 1)._code_run().tracer.steps

    assert "share" in first.text
    assert [
        effect.value.path[0] for effect in first.effects if effect.kind == "change"
    ] == ["shelf"]
