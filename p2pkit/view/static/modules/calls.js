// The calls of a run, so that each moment shows its own; see view/sessions/calls.py.

const MAX_CALLS = 200; // the oldest go first
const MAX_LISTED = 3; // names in a sentence
const NO_CALL = { hops: [] };

export class Calls {
  // Each is a message of the type "play". One without hops or a sentence clears the picture.
  constructor(messages = []) {
    this.messages = [...messages];
  }

  put(message) {
    const isSame = ({ operation, number }) =>
      message.operation ? operation === message.operation : number === message.number;
    const others = this.messages.filter((other) => !isSame(other)).slice(-MAX_CALLS);
    this.messages = [...others, message].sort((a, b) => a.began_s - b.began_s);
  }

  at(at_s) {
    return this.messages.findLast(({ began_s }) => began_s <= at_s) ?? NO_CALL;
  }

  forget(message) {
    this.messages = this.messages.map((other) => other === message ? { ...NO_CALL, began_s: other.began_s } : other);
  }
}

// How many steps of a call have happened by a time of the run; null once it has ended.
export function stepAt({ hops, began_s, ended_s = began_s }, at_s) {
  if (ended_s === undefined || (ended_s !== null && ended_s <= at_s)) return null;
  const next = hops.findIndex((hop) => hop.at_s + (hop.ok ? hop.took_s : 0) > at_s);
  return next < 0 ? hops.length : next;
}

function some(names) {
  if (names.length > MAX_LISTED) return `${names.length} nodes`;
  return new Intl.ListFormat("en-GB").format(names.sort());
}

// How a scene differs from the cluster at the start of a call, as `changes_since` in model/route.py says it.
export function changesSince({ began_s, alive }, { nodes, notes }) {
  if (!alive) return "";
  const wereAlive = new Set(alive);
  const down = alive.filter((name) => nodes.get(name)?.state === "dead");
  const joined = [...nodes.values()]
    .filter(({ name, state }) => !["dead", "foreign"].includes(state) && !wereAlive.has(name))
    .map(({ name }) => name);
  const faults = [...notes.values()].filter((note) => note.groups.length);
  const changes = [
    down.length && `${some(down)} went down`,
    joined.length && `${some(joined)} joined`,
    faults.some(({ at_s, until_s }) => at_s > began_s && until_s === null) && "links were cut or slowed",
    faults.some(({ until_s }) => began_s < until_s) && "links were restored",
  ].filter(Boolean);
  return changes.length ? `Since this call, ${changes.join(", and ")}.` : "";
}
