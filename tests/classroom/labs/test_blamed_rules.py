"""In labs 6 to 13, a report blames the rule that is broken, and shows its log."""

import re

import pytest

from p2pkit.classroom.labs import LabSession, find
from p2pkit.classroom.labs.check import earned
from p2pkit.classroom.labs.check_report import CheckReport
from p2pkit.classroom.labs.lab12_break_it import history_of, run_plan
from p2pkit.harness import LocalSubject
from tests.classroom.labs.solutions import COURSE
from tests.classroom.labs.solved_classes import names_with
from tests.classroom.labs.wrong_waits import code_of

pytestmark = pytest.mark.slow


def solution_with(number, old, new):
    [slug] = [slug for slug in COURSE.slugs if slug.startswith(f"lab{number}_")]
    [cell] = [cell for cell, code in code_of(slug).items() if old in code]
    return find(slug), names_with(slug, (cell, old, new))


def report(number, check_id, old, new):
    lab, names = solution_with(number, old, new)
    check = lab[check_id]
    verdict = check.examine(LocalSubject(names), lab.case(check_id, "generic"))
    return CheckReport(check, verdict, earned(check.points, verdict))


def blamed(result):
    pattern = r"^  (?:not|partly) met: (.*?)(?: \(required for any points\))?$"
    return re.findall(pattern, repr(result), re.MULTILINE)


TYPES = '{b"r": "reply", b"e": "error"}.get(message.get(b"y"))'
DECODES = 'decode(errors="replace")'
KEYS = "not all(isinstance(key, bytes) for key in values[::2])"
REPLY = "self.ctx.send(sender, readings_of(self.board, older))"
THINNED = "list(first.values())"
UNCHOKED = "best[:earned] + trial"
ASSIGNED = "host not in self.given[unit]"
OWN_ID = 'size=20), {b"id": self.id}'
QUERY = 'if kind == b"q" and tid is not None'


@pytest.mark.parametrize(
    ("lab", "check_id", "old", "new", "points", "claim"),
    [
        (6, "2.3", DECODES, "decode()", 3.2, "not UTF-8"),
        (6, "2.3", "ValueError, RecursionError", "ValueError", 3.2, "too deeply"),
        (6, "2.3", KEYS, "any(type(x) is list for x in values[::2])", 3.2, "a key"),
        (6, "2.2", '.get(message.get(b"y"))', '[message[b"y"]]', 5.33, "`y` alone"),
        (6, "2.2", TYPES, '"reply" if message[b"y"] == b"r" else "error"', 5.33, "`y`"),
        (6, "2.2", 'message.get(b"y") == b"q"', 'b"q" in message', 5.33, "`y` alone"),
        (6, "5.2", REPLY, REPLY.replace("sender", "self.view[0]"), 11.67, "a reply"),
        (7, "3.1", THINNED, f"{THINNED}[::-1]", 5.83, "keeps the order"),
        (8, "2.1", "peer in self.liars or", "self.liars or", 8.75, "another neighbor"),
        (8, "3.1", UNCHOKED, f"{UNCHOKED} + rest", 8.33, "at most"),
        (
            9,
            "1.2",
            ASSIGNED,
            "all(host not in x for x in self.given.values())",
            0,
            "no",
        ),
        (13, "2.1", OWN_ID, 'size=20), {b"id": bytes(20)}', 4.17, "own id"),
        (13, "2.1", QUERY, f"{QUERY} and len(message) == 4", 4.17, "does not know"),
    ],
)
def test_what_the_text_demands_is_tried(lab, check_id, old, new, points, claim):
    result = report(lab, check_id, old, new)

    [only] = blamed(result)
    assert claim in only
    assert result.points == points


@pytest.mark.parametrize(
    ("lab", "check_id", "old", "new"),
    [
        (6, "2.3", DECODES, 'decode("latin-1")'),
        (6, "2.3", DECODES, 'decode(errors="ignore")'),
        (6, "2.3", "ValueError, RecursionError", "Exception"),
        (7, "3.1", THINNED, "[x for x in contacts if x in first.values()]"),
        (7, "3.1", THINNED, "tuple(first.values())"),
        (8, "3.1", UNCHOKED, "tuple(trial + best[:earned])"),
        (8, "3.1", UNCHOKED, f"({UNCHOKED} + rest)[: self.config.slots]"),
        (9, "2.2", "self.config.deadline_s,", "1.3 * self.config.deadline_s,"),
        (10, "2.1", "return theirs > ours", "return theirs > ours or None"),
        (13, "2.1", "number, verb, *args = line.split()", "self.io.print('got it')\n"
         "        number, verb, *args = line.split()"),
    ],
)  # fmt: skip
def test_right_answers_of_other_shapes_pass(lab, check_id, old, new):
    assert report(lab, check_id, old, new).verdict.passed


LINE = '" ".join([number, *words])'
UNNUMBERED = '" ".join(words if "_" in verb else [number, *words])'
PRINTS = "each command prints its number and its result within 20 s"
ECHOES = "a response echoes a transaction id of any length"
IMPLIED = 'field(arguments, b"implied_port", int)'
PEERS = 'values[b"values"] = self.torrents[key]'
GOT = "self.ctx.emit(Got(piece.number))"


@pytest.mark.parametrize(
    ("lab", "check_id", "old", "new", "claim", "text"),
    [
        (7, "1.1", "key)[:slots]", "key)[: slots + 1]", "it keeps 8", "not tested"),
        (7, "3.1", "return contact.id ==", "contact.id ==", "a contact whose id mat",
         "`fits` returned None"),
        (7, "4.1", "bucket[0]", "bucket[-1]", "the oldest", "one Ping to"),
        (7, "5.1", "return [one for", "[one for", "a path that found nothing",
         "`another_way` returned None"),
        (8, "1.2", "elif piece.number", "if piece.number", "a corrupt piece", "[5]"),
        (8, "3.1", "self.config.slots - 1", "self.config.slots", "`give_to`", "is 4"),
        (8, "3.3", GOT, "pass", "each piece that a peer gains", "has all 24 pieces"),
        (9, "2.1", "host in awaited or ", "", "no host gets a unit", "neighbor 0"),
        (9, "2.2", "self.config.deadline_s,", "3,", "a silent host", "it waited 3 s"),
        (10, "2.1", "return theirs > ours", "theirs > ours", "its tip follows",
         "`is_better` returned None"),
        (10, "3.1", "return len(set(coins))", "len(set(coins))", "a coin that the par",
         "`spends_twice` returned None"),
        (13, "2.1", LINE, '" ".join(words)', PRINTS, "printed '127.13.1.1:6881'"),
        (13, "6.2", LINE, UNNUMBERED, PRINTS, "no line that begins with 23"),
        (13, "2.1", '{b"t": tid} |', '{b"t": b"aa"} |', ECHOES, "response(t=b'aa'"),
        (13, "4.1", 'values[b"nodes"] = ', "", "the response has", "no valid `nodes`"),
        (13, "6.1", "(5 * self.minute_s)", "self.minute_s", "a token of 4.5 minutes",
         "it refused a token after 2 minutes"),
        (13, "6.1", "(5 * self.minute_s)", "300", "a token of 10.5 minutes",
         "it still accepted a token after 30 minutes"),
        (13, "6.1", IMPLIED, 'b"implied_port" in arguments', "with `implied_port` 0",
         "it stored the source port 6881"),
        (13, "6.1", 'values[b"token"] = ', "", "`get_peers` always gives", "`token`"),
        (13, "6.1", PEERS, f'{PEERS}; del values[b"token"]',
         "`get_peers` always gives", "values=[127.13."),
    ],
)  # fmt: skip
def test_only_the_broken_rule_is_blamed(lab, check_id, old, new, claim, text):
    result = report(lab, check_id, old, new)

    [only] = blamed(result)
    assert only.startswith(claim)
    assert text in repr(result)
    assert "gave []" not in repr(result)


@pytest.mark.parametrize(
    ("lab", "check_id", "old", "new", "text"),
    [
        (7, "3.1", f"return {THINNED}", "pass", "thin returned None"),
        (8, "3.1", f"return {UNCHOKED}", "pass", "give_to returned None"),
    ],
)
def test_a_missing_return_is_named(lab, check_id, old, new, text):
    assert text in report(lab, check_id, old, new).verdict.stopped


@pytest.mark.parametrize(
    ("old", "new", "argument"),
    [
        ("int(args[1])", "args[1].encode()", "port=b'"),
        ('b"info_hash": lookup.key', 'b"target": lookup.key', "target="),
    ],
)
def test_the_log_shows_the_announcement_that_was_refused(old, new, argument):
    result = report(13, "6.2", old, new)

    command, *lines = result.verdict.events
    [key] = re.findall("announce ([0-9a-f]{40})", command)
    [query] = [line for line in lines if "announce_peer(" in line]
    assert argument in query
    assert key in query
    assert "e=[203, " in lines[-1]
    assert f"after `announce {key}" in repr(result)


def test_the_log_is_of_the_network_in_which_a_command_did_not_end():
    result = report(13, "5.1", "SENDS = 0.5, 3", "SENDS = 60, 3")

    command, ping = result.verdict.events
    assert command.endswith("the command '1 join 127.13.2.1:6881'")
    assert "your node -> 127.13.2.1:6881: ping(" in ping


def test_a_replay_begins_where_the_log_does():
    edit = "host in awaited or", "host in self.given[unit] or"
    session = LabSession(*solution_with(9, *edit))

    first, *_ = session._examine("4.2").events

    at_s = float(first.split()[0].removeprefix("T="))
    assert at_s > 1
    assert session.replay("4.2").start_s == pytest.approx(at_s, abs=0.01)


def test_a_lost_value_is_shown_at_the_station_that_lacks_it():
    result = report(6, "5.3", "self.compare(sender, dict(message.held))", "pass")

    [measured] = [finding.measured for finding in result.verdict.findings]
    [station] = re.findall(r"(n\d+) never got the value", measured)
    assert measured.startswith("the first run failed, so the check skipped the other 5")
    assert {line.split()[1] for line in result.verdict.events[1:]} == {station}


def test_a_missed_value_is_shown_with_the_requests_of_one_reader():
    result = report(7, "3.2", "contact.id == id_at(contact.address[0])", "True")

    title, *lines = result.verdict.events
    assert title.endswith("and misses the value:")
    assert {x.split()[1] for x in lines if x[0] == "T"} == {title.split()[0]}


def test_an_open_unit_is_shown_with_its_own_tasks():
    result = report(9, "4.2", "host in awaited or", "host in self.given[unit] or")

    [unit] = re.findall(r"unit (\d+) is still open", repr(result))
    assert {*re.findall(r"unit=(\d+)", "".join(result.verdict.events))} == {unit}


def test_a_spoofed_query_is_logged_as_the_attackers():
    result = report(11, "5.1", "{sender} {one}", "{one}")

    *_, own, _, spoofed, amplified = result.verdict.events
    assert " the attacker -> node: Query(" in own
    assert " the attacker as the victim -> node: Query(" in spoofed
    assert " node -> the victim: Peers(" in amplified


def test_a_history_names_nodes_as_the_log_does():
    parameters = find("lab12_break_it").parameters("generic")
    run = run_plan(parameters, "store A", [("write", 0.1, 3)])

    [call] = history_of(run)

    assert str(call).endswith(f"  {run.names[3]}.write(1) -> 1")


def test_a_replay_of_lab_13_has_the_addresses_and_keys_of_the_log():
    session = LabSession(*solution_with(13, 'b"implied_port"', 'b"implied"'))
    first, *_ = (x for x in session._examine("6.1").events if "<-" in x)

    fields = dict(session.replay("6.1")._marks[0].fields)

    assert f"<- {fields['from']}: " in first
    assert f"id={fields['id']}, info_hash={fields['info_hash']}" in first
