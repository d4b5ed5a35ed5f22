// What the page says about a run: its progress, errors, printed output and verdict. All of it is untrusted text.

import { byId, make } from "./dom.js";

const MAX_TEXT_LENGTH = 25_000;
const MAX_CHECKS = 50;

const clipped = (text) => String(text).slice(0, MAX_TEXT_LENGTH);

// `share` fills the progress bar: from 0 to 1. If it is "unknown", a dot blinks instead,
// because the animation of an indeterminate bar takes processor time from Python.
export function showStatus(text, share) {
  const bar = byId("progress");
  const status = byId("status");
  if (status.textContent !== text) status.textContent = clipped(text);
  status.classList.toggle("busy", share === "unknown");
  bar.hidden = typeof share !== "number";
  if (!bar.hidden) bar.value = share;
}

export function showError(text) {
  byId("error").textContent = clipped(text);
}

export function showPrinted(text) {
  const element = byId("printed");
  element.textContent = clipped(element.textContent + text);
}

export function showVerdict({ ok, text, checks }) {
  const verdict = byId("verdict");
  const className = (isOk) => isOk ? "holds" : "fails";
  const items = checks.slice(0, MAX_CHECKS).map((check) =>
    make("li", { className: className(check.ok), textContent: clipped(`${check.claim}: ${check.text}`) })
  );
  verdict.hidden = false;
  Object.assign(verdict.querySelector("summary"), { className: className(ok), textContent: clipped(text) });
  verdict.querySelector("ul").replaceChildren(...items);
}

export function clearReport() {
  byId("error").textContent = "";
  byId("printed").textContent = "";
  byId("verdict").hidden = true;
}
