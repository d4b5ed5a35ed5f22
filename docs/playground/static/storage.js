// What the browser keeps between visits. Every access can throw: storage may be turned off, or full.
//
// A draft is stored under the fragment that it began from, so a link and the visitor's own edit never share one.
// Each tab also keeps its own copy, so that a reload does not replace it with another tab's.

const { location } = globalThis;

const SITE = new URL(".", location).pathname; // several sites may share a host

const draftKey = (fragment) => `${SITE}playground#${fragment}`;

function read(storage, key) {
  try {
    return JSON.parse(globalThis[storage].getItem(key));
  } catch {
    return null;
  }
}

export function loadDraft(fragment) {
  const key = draftKey(fragment);
  const draft = read("sessionStorage", key) ?? read("localStorage", key);
  const texts = [draft?.source, draft?.seed, draft?.scenario ?? ""]; // a draft of release 0.5 has no scenario
  return texts.every((text) => typeof text === "string") ? draft : null;
}

// Stores a draft, or removes it if that is null. Returns whether it worked.
export function saveDraft(fragment, draft) {
  try {
    for (const storage of [globalThis.sessionStorage, globalThis.localStorage]) {
      if (draft) storage.setItem(draftKey(fragment), JSON.stringify(draft));
      else storage.removeItem(draftKey(fragment));
    }
    return true;
  } catch {
    return false;
  }
}

// "slate" or "default", if the visitor has used the theme switch of the site's other pages.
export function chosenScheme() {
  return read("localStorage", `${SITE}.__palette`)?.color?.scheme;
}
