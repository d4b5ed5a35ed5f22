// A message as its packet: one bar of layers, the bytes, and the fields, which mark their bytes.
//
// Python gives the layers' sizes and the headers' bytes (`calls/packets.py`).

import { button, make } from "./dom.js";

const number = (bytes) => String(bytes.reduce((sum, one) => 256 * sum + one, 0));
const hex = (bytes) => bytes.map((one) => one.toString(16).padStart(2, "0"));
const hardware = (bytes) => hex(bytes).join(":");
const dotted = (bytes) => bytes.join(".");
const named = (names) => (bytes) => names[number(bytes)] ?? number(bytes);
const raw = (bytes) => `0x${hex(bytes).join("")}`;

// Rows of name, size in bytes and format. Only the kernel knows a field without a format.
const HEADERS = {
  Ethernet: [["destination", 6, hardware], ["source", 6, hardware], ["type", 2, named({ 2048: "IPv4" })]],
  IPv4: [
    ["version, size", 1, raw],
    ["service", 1, number],
    ["length", 2, number],
    ["id", 2],
    ["flags", 2, raw],
    ["TTL", 1, number],
    ["protocol", 1, named({ 6: "TCP", 17: "UDP" })],
    ["checksum", 2],
    ["source", 4, dotted],
    ["destination", 4, dotted],
  ],
  UDP: [["source port", 2, number], ["destination port", 2, number], ["length", 2, number], ["checksum", 2]],
  TCP: [
    ["ports", 4],
    ["sequence", 4],
    ["acknowledgment", 4],
    ["size, flags", 2, raw],
    ["window", 2],
    ["checksum", 2],
    ["urgent", 2, number],
    ["timestamps", 12],
  ],
};
const PAYLOAD = "payload";
const EMPTY = ["()", "(empty)"];
const UNKNOWN = "··";
const TCP_NOTE = "TCP's header is shown as Linux sends it: a tap's capture lacks the 12 bytes of timestamps. " +
  "Acknowledgments are extra.";

const counted = (count) => count.toLocaleString("en");
const range = (first, size) => Array.from({ length: size }, (_, i) => first + i);
const bytesOf = (text) => (text.match(/../g) ?? []).map((one) => parseInt(one, 16));
const sum = (layers) => layers.reduce((total, [, size]) => total + size, 0);

export function wireText(wire_bytes, header_bytes) {
  return `${counted(wire_bytes)} bytes on the wire, ${Math.round(100 * header_bytes / wire_bytes)} % of them headers`;
}

// A field has a `name`, a `value` and the `offsets` of its bytes in the first packet.
function headerFields(layer, at, head) {
  const rows = HEADERS[layer] ?? [["prefix", head.length - at, raw]].filter(([, size]) => size > 0);
  return rows.map(([name, size, format]) => {
    const offsets = range(at, size);
    at += size;
    return { name, offsets, isUnknown: !format, value: format?.(offsets.map((i) => head[i])) ?? "" };
  });
}

function payloadFields({ fields = [], spans = {}, size_bytes }, at) {
  const found = fields.filter(([, value]) => !EMPTY.includes(value)).map(([name, value]) => {
    const [first, size] = spans[name] ?? [0, 0];
    return { name, value, offsets: range(at + first, size) };
  });
  const taken = new Set(found.flatMap((one) => one.offsets));
  const rest = taken.size ? range(at, size_bytes).filter((i) => !taken.has(i)) : [];
  return rest.length ? [...found, { name: "other bytes", value: String(rest.length), offsets: rest }] : found;
}

// Each layer with its `name`, its `size` in all packets, its `fields` and its `offsets`.
function layersOf(content) {
  const { layers = [[PAYLOAD, content.size_bytes]], head: headText = "" } = content.packet ?? {};
  const head = bytesOf(headText), bytes = [...head, ...bytesOf(content.hex ?? "")];
  let at = 0;
  const found = layers.map(([name, size]) => {
    if (!bytes.length) return { name, size, fields: [], offsets: [] };
    const fields = name === PAYLOAD ? payloadFields(content, at) : headerFields(name, at, head);
    const offsets = name === PAYLOAD ? range(at, bytes.length - at) : fields.flatMap((one) => one.offsets);
    at += offsets.length;
    return { name, size, fields, offsets };
  });
  return [found, bytes];
}

function notesOn({ packet, hex, size_bytes }) {
  if (hex === undefined) return [];
  const missing = size_bytes - hex.length / 2;
  return [
    !packet && "Its headers were not recorded.",
    packet && `${UNKNOWN} is set by the kernel. Ethernet addresses are zeros on loopback.`,
    packet?.packets > 1 && "Only the first packet's headers are listed.",
    packet?.layers.some(([name]) => name === "TCP") && TCP_NOTE,
    missing > 0 && `${counted(missing)} more bytes are not shown.`,
  ].filter(Boolean);
}

class PacketBar {
  constructor(content, { hidden = [], marked = [], listed }) {
    const [layers, bytes] = layersOf(content);
    this.layers = layers;
    this.hidden = hidden;
    this.packets = content.packet?.packets ?? 1;
    const fields = layers.flatMap((layer) => layer.fields.map((field) => Object.assign(field, { layer: layer.name })));
    this.fields = fields.filter((one) => !hidden.includes(one.layer));
    this.resting = fields.filter((one) => marked.includes(`${one.layer}.${one.name}`));
    this.cells = [];
    this.marks = make("div", { className: "p2p-packet-marks" });
    const dump = make("div", { className: "p2p-packet-bytes" }, ...layers.flatMap((one) => this.dump(one, bytes)));
    const located = (layer) => ({ ...layer, fields: layer.fields.filter((one) => one.offsets.length) });
    const rows = (listed ? layers.filter((one) => listed.includes(one.name)).map(located) : layers).map((one) =>
      this.row(one)
    );
    const notes = listed ? "" : notesOn(content).join(" ");
    this.element = make(
      "div",
      { className: "p2p-packet", onpointerleave: () => this.mark(this.resting) },
      make("strong", { className: "p2p-packet-total", textContent: this.total() }),
      this.bar(),
      dump,
      ...rows,
      make("p", { className: "p2p-note", textContent: notes }),
    );
    this.mark(this.resting);
  }

  total() {
    const sizes = this.layers.filter((one) => !this.hidden.includes(one.name)).map((one) => [one.name, one.size]);
    if (sizes.length === 1 || this.hidden.length) return `${counted(sum(sizes))} bytes`;
    const headers = sizes.slice(0, sizes.findIndex(([name]) => name.startsWith(PAYLOAD)));
    return (this.packets > 1 ? `${counted(this.packets)} packets: ` : "") + wireText(sum(sizes), sum(headers));
  }

  bar() {
    this.wire_bytes = sum(this.layers.map((one) => [one.name, one.size]));
    const parts = this.layers.map(({ name, size, offsets }) => {
      const title = `${name}: ${counted(size)} bytes`;
      const part = make(
        "span",
        { title, "data-layer": name, onpointerenter: () => this.mark([{ offsets }]) },
        make("span", { textContent: name }),
        make("b", { textContent: counted(size) }),
      );
      part.style.flexGrow = size;
      part.classList.toggle("p2p-packet-later", this.hidden.includes(name));
      return part;
    });
    const label = this.layers.map(({ name, size }) => `${name} ${size} bytes`).join(", ");
    return make("div", { className: "p2p-packet-bar", role: "img", "aria-label": label }, ...parts, this.marks);
  }

  dump({ name, fields, offsets }, bytes) {
    return offsets.map((at) => {
      const field = fields.find((one) => one.offsets.includes(at));
      const cell = this.cells[at] = make("span", {
        textContent: field?.isUnknown ? UNKNOWN : hex([bytes[at]])[0],
        title: `byte ${at}${bytes[at] > 32 && bytes[at] < 127 ? `: ${String.fromCharCode(bytes[at])}` : ""}`,
        "data-layer": name,
        onpointerenter: () => this.mark(field ? [field] : []),
      });
      cell.classList.toggle("p2p-packet-later", this.hidden.includes(name));
      return cell;
    });
  }

  row({ name, size, fields }) {
    const chips = fields.map((field) => {
      const point = () => this.mark([field]), { length } = field.offsets;
      const pointing = { onpointerenter: point, onfocus: point, onblur: () => this.mark(this.resting) };
      return field.chip = make(
        "span",
        { className: "p2p-packet-field", ...(length ? { tabIndex: 0, title: `${length} bytes`, ...pointing } : {}) },
        make("span", { textContent: field.name }),
        ` ${field.isUnknown ? UNKNOWN : field.value}`,
      );
    });
    const title = make("b", { "data-layer": name, textContent: `${name} ${counted(size)}` });
    return make("div", { className: "p2p-packet-fields" }, title, ...chips);
  }

  // Marks the bytes of some fields, in the dump and in the bar.
  mark(fields) {
    const offsets = new Set(fields.flatMap((one) => one.offsets));
    this.cells.forEach((cell, at) => cell.classList.toggle("p2p-marked", offsets.has(at)));
    for (const field of this.fields) field.chip?.classList.toggle("p2p-marked", fields.includes(field));
    const firsts = this.packets > 1 ? [] : [...offsets].filter((at) => !offsets.has(at - 1));
    this.marks.replaceChildren(...firsts.map((first) => {
      let end = first;
      while (offsets.has(end)) end++;
      const mark = make("span");
      mark.style.left = `${100 * first / this.wire_bytes}%`;
      mark.style.width = `${100 * (end - first) / this.wire_bytes}%`;
      return mark;
    }));
  }
}

// `content` is from `panels.message_content`. A guide may hide layers that it has not reached yet,
// list the fields of only some, and mark fields by names such as "IPv4.source".
export function packetBar(content, options = {}) {
  return new PacketBar(content, options).element;
}

// Shows a message over the lower part of the drawing, until it is closed or another is opened.
export function openPacket(view, title, content) {
  const wasOpen = closePacket(view);
  const close = () => {
    closePacket(view);
    view.holder.focus();
  };
  const onkeydown = (event) => event.key === "Escape" && close();
  const closer = button("×", "Close", close, { className: "p2p-close p2p-icon", "aria-label": "Close the packet" });
  const sheet = make(
    "div",
    { className: "p2p-opened", role: "group", "aria-label": "Packet", onkeydown },
    closer,
    make("strong", { textContent: title }),
    content.size_bytes === undefined ? null : packetBar(content),
    make("p", { className: "p2p-note", textContent: content.note ?? "" }),
  );
  view.place.parentElement.append(sheet);
  if (!wasOpen) closer.focus({ preventScroll: true });
}

// Returns whether one was open.
export function closePacket(view) {
  const sheet = view.root.querySelector(".p2p-opened");
  sheet?.remove();
  return Boolean(sheet);
}
