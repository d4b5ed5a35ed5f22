// The script of view.html: mounts the view on what the page sends. The build appends it to the view's module.

const { addEventListener, document, origin, parent } = globalThis;

const WITHOUT_PYTHON = "This is a recording. Press Run to take the controls.";
const NO_RECORDING = "Saving a recording needs an install of p2pkit.";

let view = null;
let deliver = null;

function open(page) {
  view?.close();
  document.body.replaceChildren();
  // deno-lint-ignore no-undef -- the view's module defines it
  view = mount(document.body, {
    isPage: true,
    withoutPython: WITHOUT_PYTHON,
    onMessage: (handler) => deliver = handler,
    send(message) {
      // A recording is a page that Python writes. Once saved, it would run outside the sandbox.
      if (message.name !== "recording") return page.postMessage(JSON.stringify(message));
      deliver({ type: "reply", to: message.from, call: message.call, ok: false, error: NO_RECORDING });
    },
  });
}

function start({ source, data: { scheme }, ports: [page] }) {
  if (source !== parent) return;
  if (scheme) document.body.dataset.mdColorScheme = scheme;
  page.onmessage = ({ data }) => data === "open" ? open(page) : deliver(data.message);
}

// As in sandbox.js: without the sandbox attribute, another site's data would be drawn in our origin.
if (origin === "null") {
  addEventListener("message", start);
  parent.postMessage("listening", "*");
}
