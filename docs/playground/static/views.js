// The right side: two tabs, each with p2pkit's view in a sandboxed frame, because what it draws is untrusted.

import { byId } from "./dom.js";
import { parseMessage, sandboxedFrame } from "./frame.js";

const PERMISSIONS = ["allow-downloads"]; // the view saves pictures

class Tab {
  constructor(name, title, scheme, onSend) {
    const { frame, port } = sandboxedFrame("view.html", title, PERMISSIONS, { scheme });
    frame.allow = "fullscreen *; clipboard-write *";
    port.onmessage = ({ data }) => onSend(parseMessage(data));
    this.port = port;
    this.button = byId(`${name}-tab`);
    this.element = byId(name);
    this.element.append(frame);
  }

  // Replaces the view with an empty one, which waits for a hello.
  open(label) {
    this.button.textContent = label;
    this.button.hidden = false;
    this.element.classList.remove("outdated");
    this.port.postMessage("open");
  }

  deliver(message) {
    this.port.postMessage({ message });
  }
}

export class Views {
  // `onSend` gets the messages of the overlay's view. The other view is a finished story.
  constructor(scheme, onSend) {
    this.overlay = new Tab("overlay", "The guide and the live view", scheme, onSend);
    this.lines = new Tab("lines", "The result of the scenario", scheme, () => {});
    this.tabs = [this.overlay, this.lines];
    for (const tab of this.tabs) tab.button.onclick = () => this.select(tab);
  }

  select(selected) {
    this.selected = selected;
    for (const tab of this.tabs) {
      tab.button.setAttribute("aria-pressed", tab === selected);
      tab.element.inert = tab !== selected;
    }
  }

  // Dims each view until it is opened again.
  markOutdated() {
    for (const tab of this.tabs) tab.element.classList.add("outdated");
  }

  // Leaves only an empty overlay.
  reset(label) {
    this.lines.button.hidden = true;
    this.overlay.open(label);
    this.select(this.overlay);
  }
}
