// Presentation mode: the view on the whole screen, in large type, driven by keys.
//
// It sets `view.scale`, by which canvases magnify what they draw, and the same number as
// `--p2p-scale` for the style sheet.

import { button, make } from "./dom.js";

const { document } = globalThis;

const DESIGN_PX = [880, 500]; // the window that is magnified to fill the screen: 2.2 times at 1080p
const SCALES = [1, 5];
const SCALE_STEP = 1.15;
const KEYS = "Space: pause · → ←: step · C: clear · + −: type size · S: side panel · Esc: leave";

// Whether the focused control needs this key. Remote controls send Page Down and Page Up, so none gets those.
// Nor does a button get Space: after a click on Kill, the focus is on Restart.
function isNeededBy(control, key) {
  if (["Escape", "PageDown", "PageUp"].includes(key)) return false;
  if (control.matches("[type=checkbox]")) return key === " ";
  if (control.matches("[type=range]")) return key.startsWith("Arrow");
  if (control.matches("select")) return key !== " ";
  return control.matches("input, textarea");
}

export class Presentation {
  constructor(view) {
    this.view = view;
    this.isOn = false;
    this.magnified = 1; // by the keys + and −
    view.root.tabIndex = -1; // a click on any text keeps the keys in the view
    // On the window, since the focus leaves the view when the control that has it goes away.
    this.keyListener = (event) => this.onKey(event);
    globalThis.addEventListener("keydown", this.keyListener, { capture: true });
    view.root.addEventListener("fullscreenchange", () => this.show(this.isFullScreen));
    this.onResize = () => this.rescale();
    globalThis.addEventListener("resize", this.onResize);
  }

  get isFullScreen() {
    return this.view.root.matches(":fullscreen");
  }

  // The header is built again for each scene, and this object stays.
  controls() {
    const side = button("Panel", "Show or hide the side panel (S)", () => this.toggleSide());
    const leave = button("Leave", "Leave the presentation (Esc)", () => this.leave());
    return [
      button("Present", `Full screen in large type. ${KEYS}`, () => this.enter(), { className: "p2p-at-desk" }),
      make(
        "span",
        { className: "p2p-row p2p-on-stage" },
        make("span", { className: "p2p-keys", textContent: KEYS }),
        side,
        leave,
      ),
    ];
  }

  async enter() {
    const { view } = this;
    this.show(true);
    try {
      await view.root.requestFullscreen();
    } catch {
      view.say("The browser denied full screen, so the view fills only its window.");
    }
  }

  leave() {
    if (this.isFullScreen) document.exitFullscreen();
    else this.show(false);
  }

  show(isOn) {
    const { view } = this;
    this.isOn = isOn;
    view.root.classList.toggle("p2p-presenting", isOn);
    view.holder.focus({ preventScroll: true }); // the button that had the focus is hidden now
    this.rescale();
  }

  toggleSide() {
    this.view.root.classList.toggle("p2p-with-side");
    this.view.holder.focus({ preventScroll: true });
  }

  rescale() {
    const { view } = this;
    const fitting = Math.min(globalThis.innerWidth / DESIGN_PX[0], globalThis.innerHeight / DESIGN_PX[1]);
    const scale = this.isOn ? Math.min(Math.max(fitting * this.magnified, SCALES[0]), SCALES[1]) : 1;
    if (this.isOn) this.magnified = scale / fitting;
    if (scale === view.scale) return;
    view.scale = scale;
    view.root.style.setProperty("--p2p-scale", scale);
    view.fit();
    view.retheme();
  }

  magnify(factor) {
    this.magnified *= factor;
    this.rescale();
  }

  // A path that is shown is what the audience looks at, so the keys step through that.
  step(by) {
    const { player, timeline } = this.view;
    if (!player.element.hidden && !player.isPending) player.step(by);
    else if (by > 0) timeline.step();
    else timeline.stepRecording(-1);
  }

  onKey(event) {
    if (!this.isOn || !this.view.stage || event.ctrlKey || event.metaKey || event.altKey) return;
    // Enter ends the typing; the field still gets this event.
    if (event.key === "Enter" && !event.isComposing && event.target.matches("input")) {
      this.view.holder.focus({ preventScroll: true });
    }
    if (isNeededBy(event.target, event.key)) return;
    const act = {
      " ": () => this.view.timeline.toggle(),
      ArrowRight: () => this.step(1),
      PageDown: () => this.step(1),
      ArrowLeft: () => this.step(-1),
      PageUp: () => this.step(-1),
      "+": () => this.magnify(SCALE_STEP),
      "=": () => this.magnify(SCALE_STEP),
      "-": () => this.magnify(1 / SCALE_STEP),
      c: () => this.view.player.clear(),
      C: () => this.view.player.clear(),
      s: () => this.toggleSide(),
      S: () => this.toggleSide(),
      Escape: () => this.leave(),
    }[event.key];
    if (!act) return;
    event.preventDefault();
    event.stopPropagation();
    act();
  }

  close() {
    globalThis.removeEventListener("keydown", this.keyListener, { capture: true });
    globalThis.removeEventListener("resize", this.onResize);
  }
}
