// A student's own node in a room. Its HTML comes from view/guest/markup.py, which escapes all text.

import { box, hasChanged, make, setText } from "./dom.js";

const LOST = "No answer from your program, so this view is old.";

export class GuestView {
  constructor(root) {
    this.body = make("div");
    this.notice = make("p", { className: "p2p-error", role: "alert" });
    this.hiddenKinds = new Set();
    root.style.minHeight = root.localName === "main" ? "" : "0";
    root.replaceChildren(this.notice, this.body);
  }

  receive({ type, text, guest }) {
    if (type === "silence") setText(this.notice, text);
    if (type === "lost" && !this.hasEnded) setText(this.notice, LOST);
    if (!guest) return;
    if (type === "hello") this.reset(guest.frame);
    this.hasEnded = type === "ended";
    for (const [name, html] of Object.entries(guest.parts)) {
      const part = this.part(name);
      if (hasChanged(part, html)) part.innerHTML = html;
    }
    for (const row of guest.rows) this.add(...row);
    const list = this.part("messages");
    while (list.children.length > guest.limit) list.lastChild.remove();
  }

  part(name) {
    return this.body.querySelector(`[data-part="${name}"]`);
  }

  reset(frame) {
    setText(this.notice, "");
    this.body.innerHTML = frame;
    this.part("kinds").className = "p2p-row";
    this.part("kinds").style.marginBottom = "6px";
    this.kinds = new Set();
    this.latest = 0;
  }

  // Older rows stay as they are, so that a reader can select their text.
  add(number, kind, html) {
    if (number <= this.latest) return;
    this.latest = number;
    const list = this.part("messages");
    list.insertAdjacentHTML("afterbegin", html);
    list.firstChild.hidden = this.hiddenKinds.has(kind);
    if (this.kinds.has(kind)) return;
    this.kinds.add(kind);
    this.part("kinds").append(box(kind, !this.hiddenKinds.has(kind), (isShown) => this.showKind(kind, isShown)));
  }

  showKind(kind, isShown) {
    if (isShown) this.hiddenKinds.delete(kind);
    else this.hiddenKinds.add(kind);
    for (const row of this.part("messages").children) row.hidden = this.hiddenKinds.has(row.dataset.kind);
  }
}
