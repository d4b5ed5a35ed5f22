// The fragment of a link: `#chord` opens a listing, and `#chord&seed=7&scenario=...&code=...` carries code.
// Both texts are UTF-8, gzip and then base64url. The code comes last, so that gzip's checksum detects a truncated link.
// A link of release 0.5 has no scenario.

const MAX_SOURCE_BYTES = 200_000;

const WITH_CODE = /^\w+&seed=([^&]*)(?:&scenario=([\w-]+))?&code=([\w-]+)$/;
const DAMAGED = "This link is damaged or cut off. Ask for it again, and copy all of it.";
const TOO_LONG = `A link carries at most ${MAX_SOURCE_BYTES / 1000} kB of code.`;

export function parseSeed(text) {
  if (/^\d{1,15}$/.test(text.trim())) return Number(text);
  throw new Error(`The seed must be a whole number of at most 15 digits, such as 7, and not "${text}".`);
}

export const choiceIn = (fragment) => fragment.split("&")[0];

export async function writeFragment({ choice, seed, scenario, source }) {
  return `${choice}&seed=${seed}&scenario=${await pack(scenario)}&code=${await pack(source)}`;
}

async function pack(source) {
  const text = new Blob([source]);
  if (text.size > MAX_SOURCE_BYTES) throw new Error(TOO_LONG);
  const packed = await new Response(text.stream().pipeThrough(new CompressionStream("gzip"))).arrayBuffer();
  const base64 = btoa(Array.from(new Uint8Array(packed), (byte) => String.fromCharCode(byte)).join(""));
  return base64.replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "");
}

// Returns the source, the seed and any scenario that a fragment carries, or null if it only names a listing.
export async function readFragment(fragment) {
  if (fragment === choiceIn(fragment)) return null;
  try {
    const [, seed, scenario, code] = WITH_CODE.exec(fragment);
    return { seed: parseSeed(seed), scenario: scenario && await unpack(scenario), source: await unpack(code) };
  } catch (error) {
    throw new Error(error.message === TOO_LONG ? TOO_LONG : DAMAGED);
  }
}

async function unpack(code) {
  const base64 = code.replaceAll("-", "+").replaceAll("_", "/");
  const packed = new Blob([Uint8Array.from(atob(base64), (letter) => letter.charCodeAt(0))]);
  const reader = packed.stream().pipeThrough(new DecompressionStream("gzip")).getReader();
  const pieces = [];
  let size_bytes = 0;
  for (let piece = await reader.read(); !piece.done; piece = await reader.read()) {
    size_bytes += piece.value.length;
    if (size_bytes > MAX_SOURCE_BYTES) throw new Error(TOO_LONG);
    pieces.push(piece.value);
  }
  return new Blob(pieces).text();
}
