// Saving what the view shows: a picture as PNG, and a recording as one HTML page.

import { make } from "./dom.js";

const { document, getComputedStyle, Image, XMLSerializer } = globalThis;

const DENSITY = 2; // pixels of a picture for each CSS pixel
const TITLE_PX = 36; // height of a picture's heading
const DOWNLOAD_MS = 60_000; // how long a file's address stays valid

// The heading, the drawing with all its layers, the legend and the caption.
export async function savePicture(view) {
  const { root, scale } = view, { paper, ink } = view.theme.inks();
  const parts = [".p2p-stage", ".p2p-foot"].map((selector) => root.querySelector(selector));
  const boxes = parts.map((part) => part.getBoundingClientRect());
  const wide = Math.max(...boxes.map((box) => box.width));
  const canvas = make("canvas", {
    width: DENSITY * wide,
    height: DENSITY * boxes.reduce((sum, box) => sum + box.height, TITLE_PX * scale),
  });
  const context = canvas.getContext("2d");
  context.scale(DENSITY, DENSITY);
  context.fillStyle = ink;
  context.font = `650 ${18 * scale}px system-ui, sans-serif`;
  const heading = view.player.route ? view.player.summary : view.about.title;
  context.fillText(heading, 14 * scale, 26 * scale, wide - 28 * scale);
  // Canvases first and without waiting, so that they all show one moment.
  const tops = [TITLE_PX * scale, TITLE_PX * scale + boxes[0].height];
  for (const layer of parts[0].querySelectorAll("canvas")) {
    const { left, top, width, height } = layer.getBoundingClientRect();
    if (!width || !layer.width || !layer.height) continue;
    context.drawImage(layer, left - boxes[0].left, tops[0] + top - boxes[0].top, width, height);
  }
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

export async function saveRecording(view) {
  view.say("Saving the recording…");
  const answer = await view.ask("recording");
  if (answer.ok) download(view, new Blob([answer.value], { type: "text/html" }), "html");
  else view.say(answer.error, true);
}

// An element without the content of its canvases, in a copy of the view's root.
async function toImage(root, element, width) {
  const copy = element.cloneNode(true), { height } = element.getBoundingClientRect();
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
