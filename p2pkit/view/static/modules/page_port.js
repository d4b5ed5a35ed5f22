// The port of a served page: server-sent events down, POST requests up.
//
// A browser opens at most six connections to a server, and an event stream keeps one for
// good. So its tabs share one stream: the tab that holds a lock reads it, and repeats
// every message on a broadcast channel. When that tab closes, the next gets the lock.

const LOST = { type: "lost", text: "No answer from the cluster; it may have ended." };

export function pagePort(token) {
  const query = `?token=${encodeURIComponent(token)}`, name = `p2pkit ${token}`;
  const channel = new BroadcastChannel(name);
  let receive, sent = Promise.resolve();
  let held = null; // shared messages that arrive while this tab waits for the whole state

  const deliver = (text) => held ? held.push(text) : receive(JSON.parse(text));

  function readForAllTabs() {
    const share = (text) => {
      channel.postMessage(text);
      deliver(text);
    };
    const events = new EventSource(`events${query}`);
    events.onmessage = ({ data }) => share(data);
    events.onerror = () => share(JSON.stringify(LOST));
    return new Promise(() => {}); // keeps the lock
  }

  // Every stream begins with the whole state. Held messages that the state already
  // includes do no harm: frames are numbered, and the others set values.
  function fetchState() {
    if (held) return;
    held = [];
    const events = new EventSource(`events${query}`);
    const finish = (text) => {
      events.close();
      const texts = [text, ...held];
      held = null;
      texts.forEach(deliver);
    };
    events.onmessage = ({ data }) => finish(data);
    events.onerror = () => finish(JSON.stringify(LOST));
  }

  async function post(message) {
    const request = { method: "POST", body: JSON.stringify(message), headers: { "Content-Type": "application/json" } };
    try {
      const answer = await fetch(`say${query}`, request);
      if (!answer.ok) throw new Error(`status ${answer.status}`);
    } catch ({ message: why }) {
      const error = `The cluster did not receive this command: ${why}.`;
      receive({ type: "reply", to: message.from, call: message.call, ok: false, error });
    }
  }

  return {
    isPage: true,
    send(message) {
      if (message.type === "hello") return fetchState();
      // One after the other, so that commands arrive in the order of their clicks.
      return sent = sent.then(() => post(message));
    },
    onMessage(handler) {
      receive = handler;
      // Locks need a secure context, which a proxy on plain HTTP is not.
      if (!navigator.locks) return void readForAllTabs();
      channel.onmessage = ({ data }) => deliver(data);
      navigator.locks.request(name, { ifAvailable: true }, (lock) => {
        if (lock) return readForAllTabs();
        fetchState();
        navigator.locks.request(name, readForAllTabs);
      });
    },
  };
}
