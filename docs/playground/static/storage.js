// What the browser keeps between visits. Every access can throw: storage may be turned off, or full.
//
// A draft is stored under the fragment that it began from, so a link and the visitor's own edit never share one.
// Each tab also keeps its own copy, so that a reload does not replace it with another tab's.
// The copy that tabs share gets only the fields that a tab changes. If that replaces another tab's code, the shared
// copy is first set aside as the displaced draft.

const { location } = globalThis;

const SITE = new URL(".", location).pathname; // several sites may share a host

const draftKey = (fragment) => `${SITE}playground#${fragment}`;
const displacedKey = (fragment) => `${SITE}playground-displaced#${fragment}`;

const FIELDS = ["source", "scenario", "seed"];

function read(storage, key) {
  try {
    return JSON.parse(globalThis[storage].getItem(key));
  } catch {
    return null;
  }
}

function validDraft(draft) {
  const texts = [draft?.source, draft?.seed, draft?.scenario ?? ""]; // a draft of release 0.5 has no scenario
  return texts.every((text) => typeof text === "string") ? draft : null;
}

export function loadDraft(fragment) {
  const key = draftKey(fragment);
  return validDraft(read("sessionStorage", key) ?? read("localStorage", key));
}

export const loadDisplaced = (fragment) => validDraft(read("localStorage", displacedKey(fragment)));

export const forgetDisplaced = (fragment) => globalThis.localStorage.removeItem(displacedKey(fragment));

function write(storage, key, draft, original) {
  if (FIELDS.every((name) => draft[name] === original[name])) storage.removeItem(key);
  else storage.setItem(key, JSON.stringify(draft));
}

// Stores what this tab has changed since its draft was `before`. Returns whether it worked.
export function saveDraft(fragment, draft, before, original) {
  const key = draftKey(fragment);
  const stored = validDraft(read("localStorage", key));
  const shared = { ...original, ...stored ?? before };
  const changed = FIELDS.filter((name) => draft[name] !== before[name]);
  const isOtherTabs = (name) => name !== "seed" && ![before[name], original[name]].includes(shared[name]);
  try {
    const { localStorage, sessionStorage } = globalThis;
    write(sessionStorage, key, draft, original);
    if (changed.some(isOtherTabs)) localStorage.setItem(displacedKey(fragment), JSON.stringify(shared));
    for (const name of changed) shared[name] = draft[name];
    write(localStorage, key, shared, original);
    return true;
  } catch {
    return false;
  }
}

// "slate" or "default", if the visitor has used the theme switch of the site's other pages.
export function chosenScheme() {
  return read("localStorage", `${SITE}.__palette`)?.color?.scheme;
}
