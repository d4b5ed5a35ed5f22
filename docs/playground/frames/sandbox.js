// The script of sandbox.html: starts the worker, and relays messages between it and the page.

const { addEventListener, origin, parent, Worker } = globalThis;

function start({ source, data: { script }, ports: [page] }) {
  if (source !== parent) return;
  const worker = new Worker(`data:text/javascript,${encodeURIComponent(script)}`, { type: "module" });
  worker.onmessage = ({ data }) => typeof data === "string" && page.postMessage(data);
  worker.onerror = ({ message }) => {
    page.postMessage(JSON.stringify({ type: "crash", text: message ?? "the browser refused to start a worker" }));
  };
  page.onmessage = ({ data }) => worker.postMessage(data);
}

// Another site could embed this file without the sandbox attribute, and so run its code in our origin.
if (origin === "null") {
  addEventListener("message", start);
  parent.postMessage("listening", "*");
}
