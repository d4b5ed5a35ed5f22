// What anywidget loads, and the port of a notebook: traits are settings, custom messages are the rest.
//
// anywidget drops every message of a widget whose module takes more than two seconds to load. So this
// file stays small and imports nothing, and the view itself is loaded afterwards, from a trait.

const SETTINGS = ["color_by", "size_by", "kinds", "paused", "at_s", "selected", "show_dead"];
const MAX_KEPT = 2000; // messages; beyond it a late view asks the kernel for everything
const PING_MS = 2000; // `PING_S` in widget.py
const MAX_MISSED_PINGS = 4;

// A model outlives its views and may have several; what came before a view is kept for it.
const kept = new Map(); // id of a model -> {opening, since}

const newStore = (model) => ({ opening: JSON.parse(model.get("opening")), since: [] });

function initialize({ model }) {
  const store = newStore(model), id = model.get("view_id");
  kept.set(id, store);
  const renew = (opening) => Object.assign(store, { opening, since: [] });
  onOpening((event, act) => model.on(event, act), model, renew);
  model.on("msg:custom", ({ text }) => {
    const message = JSON.parse(text);
    if (message.type === "hello") renew(message);
    else if (!["reply", "ping"].includes(message.type)) store.since.push(message);
    if (store.since.length > MAX_KEPT) store.since = [];
  });
  return () => kept.delete(id);
}

// A model whose kernel is gone loses its traits, and tells so as a change.
function onOpening(listen, model, act) {
  listen("change:opening", () => {
    const text = model.get("opening");
    if (text) act(JSON.parse(text));
  });
}

class WidgetPort {
  constructor(model) {
    this.model = model;
    this.listeners = [];
    this.missed = 0; // counted, not timed: a page that stalls has not missed the messages that wait for it
  }

  send(message) {
    const { model } = this;
    try {
      if (message.type !== "set") return model.send(message);
      for (const [name, value] of Object.entries(message.changes)) model.set(name, value);
      model.save_changes();
    } catch {
      this.setSilent(true);
    }
  }

  onMessage(handler) {
    const { model } = this, { opening, since } = kept.get(model.get("view_id")) ?? newStore(model);
    const listen = (event, act) => {
      model.on(event, act);
      this.listeners.push([event, act]);
    };
    this.handler = handler;
    this.timer = setInterval(() => this.checkSilence(), PING_MS);
    const settings = Object.fromEntries(SETTINGS.map((name) => [name, model.get(name)]));
    for (const message of [{ ...opening, settings }, ...since]) this.deliver(message);
    listen("msg:custom", ({ text }) => this.receive(JSON.parse(text)));
    onOpening(listen, model, (opening) => this.deliver({ ...opening, settings: {} }));
    for (const name of SETTINGS) {
      listen(`change:${name}`, () => handler({ type: "set", changes: { [name]: model.get(name) } }));
    }
    this.send({ type: "hello" });
  }

  // A ping is answered at once, since a hidden tab gets its messages but hardly any timers.
  receive(message) {
    this.missed = 0;
    this.setSilent(false);
    if (message.type === "ping") this.send({ type: "ack" });
    else this.deliver(message);
  }

  deliver(message) {
    if (message.type === "ended" || message.about?.live === false) clearInterval(this.timer);
    this.handler(message);
  }

  // The kernel stops sending while the connection is down, and an acknowledgment starts it again.
  checkSilence() {
    this.missed += 1;
    if (this.missed < MAX_MISSED_PINGS) return;
    this.setSilent(true);
    this.send({ type: "ack" });
  }

  setSilent(isSilent) {
    if (isSilent === Boolean(this.isSilent)) return;
    this.isSilent = isSilent;
    const text = "The kernel sends nothing, so this picture is old. If it is not busy, run the cell again.";
    this.handler({ type: "silence", text: isSilent ? text : "" });
  }

  close() {
    clearInterval(this.timer);
    for (const [event, act] of this.listeners) this.model.off(event, act);
  }
}

let loading; // the view's module, shared by the views of this model

async function load(script) {
  const url = URL.createObjectURL(new Blob([script], { type: "text/javascript" }));
  try {
    return await import(url);
  } finally {
    URL.revokeObjectURL(url);
  }
}

// Whether Jupyter has just run this cell for a reader who still looks at it; Shift+Enter selects the next one.
function isAttended(cell) {
  const { top, bottom } = cell.getBoundingClientRect();
  return cell.matches(".jp-mod-active, :has(+ .jp-mod-active)") && bottom > 0 && top < globalThis.innerHeight;
}

// Jupyter scrolls before a cell has output, so a new view would play below the window's edge.
// Keep it in sight while it grows, until the reader acts. Returns a function that stops this.
// The lectures' focus.js has the same rule.
function keepInSight(element) {
  const listening = new AbortController();
  let cell; // known once the element is on the page
  const reveal = () => {
    if (listening.signal.aborted) return;
    if (!cell) {
      cell = element.closest(".jp-Cell");
      if (cell) observer.observe(cell); // what it prints later moves the view too
    }
    if (!cell || !isAttended(cell)) return;
    const isTall = element.offsetHeight > cell.closest(".jp-WindowedPanel-outer")?.clientHeight;
    element.scrollIntoView({ block: isTall ? "start" : "nearest" });
  };
  const { ResizeObserver, requestAnimationFrame } = globalThis;
  const observer = new ResizeObserver(() => requestAnimationFrame(reveal)); // after Jupyter's own scrolling
  const stop = () => {
    observer.disconnect();
    listening.abort();
  };
  observer.observe(element);
  for (const event of ["wheel", "pointerdown", "keydown"]) {
    addEventListener(event, stop, { capture: true, passive: true, signal: listening.signal });
  }
  return stop;
}

async function render({ model, el }) {
  const stopScrolling = loading ? null : keepInSight(el); // not when it is displayed anew
  el.textContent = "Loading the view…";
  const { mount } = await (loading ??= load(model.get("script")));
  el.replaceChildren();
  const port = new WidgetPort(model), view = mount(el, port);
  return () => {
    stopScrolling?.();
    port.close();
    view.close();
  };
}

export default { initialize, render };
