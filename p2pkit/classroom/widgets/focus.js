// After Shift+Enter, Jupyter selects the next cell and reads keys as commands: "1" would
// turn that cell into a heading. So a new Predict takes the keyboard, and hands it on to
// the next cell once the guess is made.

const MAX_FRAMES = 120; // how long to wait for the sibling widgets to be drawn
const CONTROLS = "button, .slider";

// Jupyter holds the next cell in place, so a growing output would leave the window at the
// top. Keep it in view until the reader acts, and above all its answer.
// The live view's widget.js has the same rule; a widget's script cannot import another.
function keepInSight(box) {
  const reading = new AbortController();
  const scroll = () => {
    if (reading.signal.aborted) return;
    const height = box.closest(".jp-WindowedPanel-outer")?.clientHeight;
    for (const part of [box, ...box.querySelectorAll(".p2pkit-answer:has(p)")]) {
      part.scrollIntoView({ block: part.offsetHeight > height ? "start" : "nearest" });
    }
  };
  const observer = new ResizeObserver(() => requestAnimationFrame(scroll)); // after Jupyter
  observer.observe(box);
  const stop = () => {
    observer.disconnect();
    reading.abort();
  };
  for (const event of ["wheel", "pointerdown", "keydown"]) {
    addEventListener(event, stop, { capture: true, passive: true, signal: reading.signal });
  }
}

// Whether the reader still looks at the cell that she has run, unlike after Run All.
function isAttended(cell) {
  if (!cell?.matches(".jp-mod-active, :has(+ .jp-mod-active)")) return false;
  const { top, bottom } = cell.getBoundingClientRect();
  return bottom > 0 && top < innerHeight;
}

function takeKeyboard(box, field) {
  const cell = box.closest(".jp-Cell");
  const next = cell?.nextElementSibling;
  const focused = document.activeElement;
  // The reader has moved on after Run All or a click, or is editing a cell.
  const isHere = cell?.contains(focused) || next?.contains(focused);
  if (isHere && !focused.isContentEditable) field.focus();

  const button = box.querySelector("button");
  new MutationObserver((_, observer) => {
    if (!button.disabled) return;
    observer.disconnect();
    keepInSight(box);
    const now = document.activeElement;
    if (now === document.body || box.contains(now)) {
      (cell?.nextElementSibling ?? cell)?.focus({ preventScroll: true });
    }
  }).observe(button, { attributeFilter: ["disabled"] });
}

// Jupyter leaves only text fields their keys: on a choice, an arrow would change cells.
function keepKeys(box) {
  box.addEventListener("keydown", (event) => {
    const isChoosing = [" ", "Enter"].includes(event.key) || event.key.startsWith("Arrow");
    if (event.target.type === "text" || event.shiftKey || event.ctrlKey || !isChoosing) return;
    event.stopPropagation();
    if (event.key === "Enter" && event.target.type === "radio") box.querySelector("button").click();
  });
}

export default {
  render({ el }) {
    const wait = (frames) => {
      const box = el.closest(".p2pkit-predict, .p2pkit-explore, .p2pkit-practice");
      if (box?.isConnected && box.querySelector(CONTROLS)) {
        if (isAttended(box.closest(".jp-Cell"))) keepInSight(box);
        box.addEventListener("click", ({ target }) => target.closest(CONTROLS) && keepInSight(box));
        const field = box.querySelector(".p2pkit-predict input:enabled");
        if (!field) return;
        keepKeys(box);
        takeKeyboard(box, field);
      } else if (frames < MAX_FRAMES) requestAnimationFrame(() => wait(frames + 1));
    };
    wait(0);
  },
};
