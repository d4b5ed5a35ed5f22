// What the browser keeps between visits. Every access can throw: storage may be turned off, or full.
//
// A draft is stored under the fragment that it began from, so a link and the visitor's own edit never share one.

const { location } = globalThis;

const SITE = new URL(".", location).pathname; // several sites may share a host

const draftKey = (fragment) => `${SITE}playground#${fragment}`;

function read(key) {
  try {
    return JSON.parse(globalThis.localStorage.getItem(key));
  } catch {
    return null;
  }
}

export function loadDraft(fragment) {
  const draft = read(draftKey(fragment));
  return typeof draft?.source === "string" && typeof draft.seed === "string" ? draft : null;
}

// Stores a draft, or removes it if that is null. Returns whether it worked.
export function saveDraft(fragment, draft) {
  try {
    if (draft) globalThis.localStorage.setItem(draftKey(fragment), JSON.stringify(draft));
    else globalThis.localStorage.removeItem(draftKey(fragment));
    return true;
  } catch {
    return false;
  }
}

// "slate" or "default", if the visitor has used the theme switch of the site's other pages.
export function chosenScheme() {
  return read(`${SITE}.__palette`)?.color?.scheme;
}
