// Downloads of the site's files that stand beside this one.

const MAX_SILENCE_S = 60;

// Returns a file as a blob, and calls `onBytes` with the size of each piece that arrives.
export async function download(name, onBytes = () => {}) {
  const stopper = new AbortController();
  const watch = () =>
    setTimeout(() => stopper.abort(new Error(`no data for ${MAX_SILENCE_S} s`)), 1000 * MAX_SILENCE_S);
  let timer = watch();
  try {
    // Revalidated, so that the files of two releases are never mixed.
    const response = await fetch(new URL(name, import.meta.url), { cache: "no-cache", signal: stopper.signal });
    if (!response.ok) throw new Error(`status ${response.status}`);
    const reader = response.body.getReader();
    const pieces = [];
    for (let piece = await reader.read(); !piece.done; piece = await reader.read()) {
      clearTimeout(timer);
      timer = watch();
      pieces.push(piece.value);
      onBytes(piece.value.length);
    }
    return new Blob(pieces);
  } catch (error) {
    throw new Error(`cannot download ${name} (${error.message})`);
  } finally {
    clearTimeout(timer);
  }
}

export async function downloadJson(name) {
  return JSON.parse(await (await download(name)).text());
}

// Large files that are downloaded in order, and kept for the next time that they are read.
export class Bundles {
  // `sizes` has each file's length in bytes, by name.
  constructor(sizes, onProgress) {
    this.sizes = sizes;
    this.onProgress = onProgress;
    this.buffers = {};
  }

  async *[Symbol.asyncIterator]() {
    const total_bytes = Object.values(this.sizes).reduce((sum, size) => sum + size);
    let finished_bytes = 0;
    for (const [name, size] of Object.entries(this.sizes)) {
      if (!this.buffers[name]) {
        let loaded_bytes = finished_bytes;
        const blob = await download(name, (count) => this.onProgress(loaded_bytes += count, total_bytes));
        if (blob.size !== size) throw new Error(`${name} has ${blob.size} bytes instead of ${size}`);
        this.buffers[name] = await blob.arrayBuffer();
      }
      finished_bytes += size;
      yield this.buffers[name];
    }
  }
}
