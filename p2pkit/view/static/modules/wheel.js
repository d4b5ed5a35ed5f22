// The mouse wheel scrolls the page around a drawing; with Ctrl, or by pinching, it zooms.

const { document } = globalThis;

// vis-network zooms on every wheel event that reaches its canvas inside `element`.
export function leaveWheelToPage(element) {
  const onWheel = (event) => {
    if (!event.ctrlKey && !event.metaKey && !fillsWindow(element)) event.stopPropagation();
  };
  element.addEventListener("wheel", onWheel, { capture: true, passive: true });
}

// Whether there is nothing else to scroll.
function fillsWindow(element) {
  if (element.closest(".p2p-presenting")) return true;
  const { scrollHeight, clientHeight } = document.documentElement;
  const isOwnPage = element.closest("main.p2pkit") && globalThis.top === globalThis.self;
  return isOwnPage && scrollHeight <= clientHeight;
}
