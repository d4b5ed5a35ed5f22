"""Solves a printed sheet from what it shows, without any part of p2pkit."""

import re
from base64 import b64decode
from html import unescape
from operator import xor


def plain(html):
    return " ".join(unescape(re.sub(r"<[^>]+>", " ", html)).split())


def numbers(text):
    return [int(one) for one in re.findall(r"\d+", text)]


def find(pattern, text):
    return re.search(pattern, text)[1]


def sections_by_student(document):
    """Return the HTML of each problem in the sheets or the key, by header."""
    found = {}
    for article in re.findall(r"(?s)<article.*?</article>", document):
        who = plain(find(r"<header><b>(.*?)</b>", article))
        found.setdefault(who, []).extend(re.findall(r"<section>.*?</section>", article))
    return found


def printed_answers(section):
    """Return the answers in a section of the key: a list, or a set, for each part."""
    answers = []
    for text in re.findall(r"\(\w\) <b>(.*?)</b>", section):
        items = text.removesuffix(" (in any order)").split(", ")
        answers.append(set(items) if "any order" in text else items)
    return answers


def solve(section):
    """Return the answers to a section of a sheet, and the steps that they took."""
    rows = [
        [plain(cell) for cell in re.findall(r"<td>(.*?)</td>", row)]
        for row in re.findall(r"<tr>(<td>.*?)</tr>", section)
    ]
    solver = SOLVERS[find(r"<h2>\d+\. (.*?)</h2>", section)]
    picture = b64decode(find(r'base64,([^"]+)"', section)).decode()
    return solver(f"{plain(section)} {plain(picture)}", rows)


def packets(text, _):
    ethernet, ip, udp = (
        int(find(rf"{layer} header (\d+) bytes", text))
        for layer in ("Ethernet", "IPv4", "UDP")
    )
    peers = int(find(r"at (\d+) peers", text))
    counted = {"IPv4": ip + udp, "UDP": udp}
    lengths = re.findall(r"(\w+) header gives a length of (\d+)", text)
    request, reply = (int(length) - counted[header] for header, length in lengths)
    total = peers * (request + reply + 2 * (ethernet + ip + udp))
    return [[str(request)], [str(total)]], len(lengths)


def kademlia(text, rows, distance=xor):
    asker = find(r"Node (\w) looks up", text)
    key = int(find(r"the key ([01]+)", text), 2)
    k = int(find(r"k = (\d+)", text))
    ids = {name: int(bits, 2) for name, bits, _ in rows}
    contacts = {name: set(peers.split()) for name, _, peers in rows}

    def closest(names):
        return sorted(names, key=lambda name: distance(ids[name], key))[:k]

    known = contacts[asker]
    asked = []
    while waiting := [name for name in closest(known) if name not in asked]:
        asked.append(waiting[0])
        known = known | set(closest(contacts[waiting[0]])) - {asker}
    if distance is xor:  # the sheet does not say what would happen otherwise
        assert asker not in closest(known | {asker})
    return [asked, set(closest(known))], len(asked)


class Ring:
    def __init__(self, text):
        self.nodes = numbers(find(r"has the nodes (.*?)\.", text))
        self.size = int(find(r"modulo (\d+)", text))
        self.offsets = numbers(find(r"owners of the keys (.*?)\.", text))

    def owner(self, key):
        while key % self.size not in self.nodes:
            key += 1
        return key % self.size

    def fingers(self, node):
        return [self.owner(node + offset) for offset in self.offsets]


def chord(text, _):
    ring = Ring(text)
    node = int(find(r"Node (\d+) looks up", text))
    key = int(find(r"looks up key (\d+)", text))
    assert key not in ring.nodes  # "between" would be ambiguous
    asked = []
    while ring.fingers(node)[0] != ring.owner(key):
        behind = ((key - step) % ring.size for step in range(1, ring.size))
        fingers = ring.fingers(node)
        node = next(place for place in behind if place in fingers)
        asked.append(str(node))
    return [asked, [str(ring.owner(key))]], len(asked)


def join(text, _):
    ring = Ring(text)
    before = {node: ring.fingers(node) for node in ring.nodes}
    new = int(find(r"node (\d+) joins", text))
    ring.nodes.append(new)
    changed = {
        f"{node}+{offset}"
        for node, fingers in before.items()
        for offset, finger in zip(ring.offsets, fingers, strict=True)
        if ring.owner(node + offset) != finger
    }
    return [[str(one) for one in ring.fingers(new)], changed], len(changed)


def rumor(text, rows):
    callees = {name: later for name, *later in rows}
    heard_in = {find(r"Node (\w) starts", text): 0}
    spreaders = set(heard_in)
    number = calls = 0
    while spreaders:
        number += 1
        knew = set(heard_in)
        for caller in sorted(spreaders):
            calls += 1
            callee = callees[caller][number - 1]
            if callee in knew:
                spreaders.remove(caller)
            else:
                heard_in[callee] = number
                spreaders.add(callee)
    last = [name for name in heard_in if heard_in[name] == max(heard_in.values())]
    return [last, callees.keys() - heard_in.keys()], (calls, number)


def flood(text, rows):
    neighbors = {name: peers.split() for name, peers in rows}
    senders = {find(r"Node (\w) floods", text): None}  # each with its own source
    reached = set(senders)
    costs = []
    forwarded = 0
    for _ in range(int(find(r"TTL of (\d+)", text))):
        copies = [(a, b) for a in senders for b in neighbors[a] if b != senders[a]]
        costs.append(str(len(copies)))
        forwarded += len(senders)
        senders = {b: a for a, b in copies if b not in reached}
        reached |= set(senders)
    return [costs, neighbors.keys() - reached], forwarded


SOLVERS = {
    "Packets on the wire": packets,
    "A lookup in Kademlia": kademlia,
    "A lookup in Chord": chord,
    "A node joins a Chord ring": join,
    "A rumor": rumor,
    "A flood": flood,
}
