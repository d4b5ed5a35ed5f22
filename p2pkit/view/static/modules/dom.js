// Elements: plain ones, with the labels that keyboards and screen readers need.

const { document } = globalThis;

export function make(tag, properties = {}, ...children) {
  const element = document.createElement(tag);
  for (const [name, value] of Object.entries(properties)) {
    if (name.startsWith("on")) element.addEventListener(name.slice(2), value);
    else if (name in element && name !== "list") element[name] = value;
    else element.setAttribute(name, value);
  }
  element.append(...children.filter((child) => child !== null && child !== undefined));
  return element;
}

export function button(text, title, act, properties = {}) {
  return make("button", { type: "button", textContent: text, title, onclick: act, ...properties });
}

// A choice among [value, text] pairs, inside its label.
export function choice(text, options, value, act) {
  const select = make("select", { "aria-label": text, onchange: () => act(select.value) });
  fillChoice(select, options, value);
  return make("label", {}, make("span", { textContent: text }), select);
}

export function fillChoice(select, options, value) {
  select.replaceChildren(...options.map(([one, shown]) => make("option", { value: one, textContent: shown })));
  select.value = value;
}

export function box(text, checked, act, swatch) {
  const input = make("input", { type: "checkbox", checked, onchange: () => act(input.checked) });
  const mark = swatch ? make("span", { className: "p2p-swatch", "aria-hidden": "true" }) : null;
  if (mark) mark.style.background = swatch;
  return make("label", { className: "p2p-box" }, input, mark, make("span", { textContent: text }));
}

// A slider from 0 with its value beside it; `act` is called when it is released.
export function slider(text, max, step, shown, act) {
  const output = make("span");
  const write = (value) => input.setAttribute("aria-valuetext", output.textContent = shown(value));
  const input = make("input", {
    type: "range",
    min: 0,
    max,
    step,
    "aria-label": text,
    oninput: () => write(input.value),
    onchange: () => act(Number(input.value)),
  });
  const label = make("label", { className: "p2p-slider" }, make("span", { textContent: text }), input, output);
  label.show = (value) => write(input.value = value);
  return label;
}

export function section(title, open, ...children) {
  return make("details", { open }, make("summary", { textContent: title }), ...children);
}

// The little picture of a row of the legend; `mark` is one or more words of the style sheet.
export function swatch(mark, color) {
  const className = ["p2p-mark", ...mark.split(" ").map((word) => `p2p-mark-${word}`)].join(" ");
  const element = make("span", { className, "aria-hidden": "true" });
  element.style.setProperty("--fill", color.includes(",") ? `linear-gradient(to right, ${color})` : color);
  return element;
}

export function setText(element, text) {
  if (element.textContent !== text) element.textContent = text;
}

// Whether a value differs from the one that this owner gave last time.
export function hasChanged(owner, value) {
  const before = owner.shown;
  owner.shown = JSON.stringify(value);
  return owner.shown !== before;
}

export const seconds = (value) => `${value.toFixed(value < 100 ? 2 : 1)} s`;
export const precise = (value) => `${value.toFixed(3)} s`;
export const milliseconds = (value) => `${Number((1000 * value).toFixed(1))} ms`;
