// Which keys a view keeps from JupyterLab. All others stay shortcuts of the notebook.

const { KeyboardEvent } = globalThis;

const OWN_KEYS = ["Enter", " ", "Escape", "ArrowLeft", "ArrowRight", "ArrowUp", "ArrowDown"];
const PAGING_KEYS = ["PageUp", "PageDown", "Home", "End"];

function isOwn({ key, shiftKey, ctrlKey, metaKey, altKey, target }) {
  if (key === "Enter" && (shiftKey || ctrlKey || metaKey || altKey)) return false;
  if (ctrlKey || metaKey) return target.matches("input, textarea") && key !== "s";
  return target.matches("input, select, textarea") || [...OWN_KEYS, ...PAGING_KEYS].includes(key);
}

// A click into a view selects its cell, which Shift+Enter would run again and so restart the network.
function goToNextCell(event, cell) {
  event.preventDefault();
  event.stopPropagation();
  cell.focus({ preventScroll: true });
  const down = { key: "ArrowDown", code: "ArrowDown", keyCode: 40, bubbles: true, cancelable: true };
  cell.dispatchEvent(new KeyboardEvent("keydown", down));
}

// Returns a function that ends the sharing.
export function shareKeys(root, keepsAll) {
  const onKey = (event) => {
    if (!root.contains(event.target)) return;
    root.toggleAttribute("data-lm-suppress-shortcuts", keepsAll() || isOwn(event));
    const cell = root.closest(".jp-Cell");
    if (cell && event.key === "Enter" && event.shiftKey && !keepsAll()) goToNextCell(event, cell);
  };
  globalThis.addEventListener("keydown", onKey, { capture: true });
  return () => globalThis.removeEventListener("keydown", onKey, { capture: true });
}
