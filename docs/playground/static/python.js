// Python in its sandbox: loads it, gives it one request at a time, and replaces it when it hangs or crashes.
// engine.py describes the requests and the replies.

import { Bundles, download } from "./download.js";
import { parseMessage, sandboxedFrame } from "./frame.js";

const { document } = globalThis;

// A run may report no progress for this long, or on a slow device twice as long as Python took to start.
// The engine itself stops most endless loops earlier, and names their line.
const MAX_SILENCE_S = 20;
const MAX_START_S = 180;

export class Python {
  // `listener` has onDownload(loaded_bytes, total_bytes), onStarting(), onReady(), onReply(message) and onLost(text).
  constructor(sizes, listener) {
    this.bundles = new Bundles(sizes, (...bytes) => listener.onDownload(...bytes));
    this.listener = listener;
    this.state = "absent"; // then "loading", and "idle" or "busy"
    this.requests = [];
    this.isWanted = false; // whether the replies to the current request still matter
  }

  async load() {
    this.state = "loading";
    try {
      this.script ??= await (await download("worker.js")).text();
      this.sandbox = sandboxedFrame("sandbox.html", "Python", [], { script: this.script });
      this.sandbox.frame.hidden = true;
      document.body.append(this.sandbox.frame);
      for await (const bundle of this.bundles) this.sandbox.port.postMessage(bundle);
    } catch ({ message }) {
      return this.giveUp(message);
    }
    this.listener.onStarting();
    this.startedAt = performance.now();
    // The port has kept what the worker sent meanwhile, so no progress is reported after a failure.
    this.sandbox.port.onmessage = ({ data }) => this.receive(parseMessage(data));
    this.watch(MAX_START_S, () => this.giveUp(`no answer for ${MAX_START_S} s`));
  }

  send(request, { isWanted = true } = {}) {
    this.requests.push({ request, isWanted });
    if (this.state === "absent") this.load();
    else this.sendNext();
  }

  // Drops the waiting requests, and the replies to the current one.
  cancel() {
    this.requests = [];
    this.isWanted = false;
  }

  sendNext() {
    if (this.state !== "idle" || !this.requests.length) return;
    this.state = "busy";
    const { request, isWanted } = this.requests.shift();
    this.isWanted = isWanted;
    this.sandbox.port.postMessage(JSON.stringify(request));
    this.watchProgress();
  }

  receive(message) {
    if (this.state === "loading") return this.receiveWhileLoading(message);
    if (message.type === "crash") return this.replace(`Python crashed: ${message.text}`);
    if (this.state !== "busy") return;
    if (message.type === "status" && this.isWanted) this.watchProgress();
    if (this.isWanted) this.listener.onReply(message);
    if (message.type === "done") this.becomeIdle();
  }

  receiveWhileLoading({ type, text }) {
    if (type !== "ready") return this.giveUp(text);
    this.silence_s = Math.max(MAX_SILENCE_S, Math.round(2 * (performance.now() - this.startedAt) / 1000));
    this.listener.onReady();
    this.becomeIdle();
  }

  becomeIdle() {
    clearTimeout(this.timer);
    this.state = "idle";
    this.sendNext();
  }

  watchProgress() {
    const reason =
      `Stopped after ${this.silence_s} s without progress. Look for an endless loop or a long computation.`;
    this.watch(this.silence_s, () => this.replace(reason));
  }

  watch(limit_s, onTimeout) {
    clearTimeout(this.timer);
    this.timer = setTimeout(onTimeout, 1000 * limit_s);
  }

  // If the request was canceled, a newer run may be waiting, and the new interpreter takes it.
  replace(reason) {
    this.close();
    if (this.isWanted) {
      this.cancel();
      this.listener.onLost(reason);
    }
    this.load();
  }

  giveUp(reason) {
    this.close();
    this.cancel();
    this.listener.onLost(`Python could not start: ${reason}. Press Run to try again.`);
  }

  // Removing the frame ends its worker.
  close() {
    clearTimeout(this.timer);
    this.sandbox?.port.close();
    this.sandbox?.frame.remove();
    this.state = "absent";
  }
}
