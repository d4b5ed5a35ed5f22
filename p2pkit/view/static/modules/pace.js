// Pace: when a view paints next. Most protocols never stop sending maintenance messages, and
// animating those at the display's rate would keep a processor busy for a view that nobody uses.

const ATTENTION_MS = 4000; // of smooth animation after an input or a change
const IDLE_FRAME_MS = 125; // between two paints after that

export class Pace {
  constructor(view) {
    this.view = view;
    this.activeAt = performance.now();
    for (const type of ["pointermove", "pointerdown", "keydown", "wheel"]) {
      view.root.addEventListener(type, () => this.attend(), { capture: true, passive: true });
    }
  }

  get isIdle() {
    const { about, root, guide, player, stage, timeline, changed } = this.view;
    if (!about.sockets || performance.now() - this.activeAt < ATTENTION_MS) return false;
    const isAnimating = guide || player.isBusy || stage.moving.size || timeline.playing;
    return !isAnimating && !changed.all && !root.matches(":hover, .p2p-presenting");
  }

  attend() {
    this.activeAt = performance.now();
  }

  // A frame with nothing but messages and counters leaves the view idle.
  onFrame({ linked, unlinked, notes, looks }) {
    if (linked.length || unlinked.length || notes.length || Object.keys(looks ?? {}).length) this.attend();
  }

  schedule(paint) {
    if (this.isIdle) setTimeout(() => globalThis.requestAnimationFrame(paint), IDLE_FRAME_MS);
    else globalThis.requestAnimationFrame(paint);
  }
}
