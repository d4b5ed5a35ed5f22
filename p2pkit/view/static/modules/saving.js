// Saving what the view shows: a picture as PNG, and a recording as one HTML page.

import { make } from "./dom.js";

const { document, getComputedStyle, Image, XMLSerializer } = globalThis;

const DENSITY = 2; // pixels of a picture for each CSS pixel
const LINE_PX = 24; // height of a line of a picture's heading
const DOWNLOAD_MS = 60_000; // how long a file's address stays valid

// The heading, the meters, the drawing with all its layers, the legend and the caption.
export async function savePicture(view) {
  const { root, scale, player } = view, { paper, ink } = view.theme.inks();
  const parts = [...root.querySelectorAll(".p2p-meters:not([hidden]), .p2p-stage, .p2p-foot")];
  const boxes = parts.map((part) => part.getBoundingClientRect());
  const wide = Math.max(...boxes.map((box) => box.width));
  const canvas = make("canvas"), context = canvas.getContext("2d");
  const font = context.font = `650 ${18 * scale}px system-ui, sans-serif`;
  const lines = wrapped(context, player.sentence ? player.summary : view.about.title, wide - 28 * scale);
  const tops = [(lines.length + 0.5) * LINE_PX * scale];
  for (const box of boxes) tops.push(tops.at(-1) + box.height);
  Object.assign(canvas, { width: DENSITY * wide, height: DENSITY * tops.at(-1) });
  context.scale(DENSITY, DENSITY);
  Object.assign(context, { fillStyle: ink, font });
  lines.forEach((line, i) => context.fillText(line, 14 * scale, (i + 1) * LINE_PX * scale));
  // Canvases first and without waiting, so that they all show one moment.
  parts.forEach((part, i) => {
    for (const layer of part.querySelectorAll("canvas")) {
      const { left, top, width, height } = layer.getBoundingClientRect();
      if (!width || !layer.width || !layer.height) continue;
      context.drawImage(layer, left - boxes[i].left, tops[i] + top - boxes[i].top, width, height);
    }
  });
  try {
    const images = await Promise.all(parts.map((part) => toImage(root, part, wide)));
    context.globalCompositeOperation = "destination-over";
    images.forEach((image, i) => context.drawImage(image, 0, tops[i], wide, boxes[i].height));
    context.fillStyle = paper;
    context.fillRect(0, 0, canvas.width, canvas.height);
    download(view, await new Promise((resolve) => canvas.toBlob(resolve)), "png");
  } catch (error) {
    view.say(`The browser could not make the picture: ${error.message}. Use view.save("now.png") in Python.`, true);
  }
}

function wrapped(context, text, width) {
  const lines = [];
  for (const word of text.split(" ")) {
    const longer = `${lines.at(-1)} ${word}`;
    if (lines.length && context.measureText(longer).width <= width) lines[lines.length - 1] = longer;
    else lines.push(word);
  }
  return lines;
}

export async function saveRecording(view) {
  view.say("Saving the recording…");
  const answer = await view.ask("recording");
  if (answer.ok) download(view, new Blob([answer.value], { type: "text/html" }), "html");
  else view.say(answer.error, true);
}

// An element without the content of its canvases, in a copy of the view's root.
async function toImage(root, element, width) {
  const copy = element.cloneNode(true), { height } = element.getBoundingClientRect();
  // A room's code would admit whoever sees the picture.
  const entry = copy.querySelector('[data-label="Room"] > span');
  if (entry) entry.textContent = entry.textContent.replace(/, code .*/, ", code hidden");
  const computed = getComputedStyle(element);
  Object.assign(copy.style, { width: computed.width, height: computed.height });
  const wrapper = root.cloneNode(false);
  wrapper.style.cssText += `display: block; border: 0; background: none; width: ${root.clientWidth}px`;
  wrapper.append(make("style", { textContent: ownStyles() }), copy);
  const markup = new XMLSerializer().serializeToString(wrapper);
  const image = new Image();
  image.src = "data:image/svg+xml," + encodeURIComponent(
    `<svg xmlns="http://www.w3.org/2000/svg" width="${width}" height="${height}">` +
      `<foreignObject width="100%" height="100%">${markup}</foreignObject></svg>`,
  );
  await image.decode();
  return image;
}

// An image sees no style sheet of the page. Those of other origins are neither ours nor readable.
function ownStyles() {
  const sheets = [...document.styleSheets].filter(({ href }) => !href || new URL(href).origin === location.origin);
  const rules = sheets.flatMap((sheet) => [...sheet.cssRules].map((rule) => rule.cssText));
  return rules.filter((rule) => rule.includes(".p2pkit")).join("\n");
}

function download(view, blob, extension) {
  const name = `${view.about.title.toLowerCase().match(/[\p{L}\p{N}]+/gu)?.join("-") ?? "overlay"}.${extension}`;
  const href = URL.createObjectURL(blob);
  make("a", { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), DOWNLOAD_MS);
  view.say(`Downloading ${name}.`);
}
