// The left side: the code and the seed, which come from a listing, a link or a stored draft.

import { byId, make } from "./dom.js";
import { Editor } from "./editor.js";
import { choiceIn, parseSeed, readFragment, writeFragment } from "./links.js";
import { loadDraft, saveDraft } from "./storage.js";
import { Suggestions } from "./suggestions.js";

const { location, navigator } = globalThis;

const NOT_STORED = "This browser does not store your edit, so a reload loses it. Copy link keeps it.";
const FROM_LINK = "This code comes from a link. It runs only when you press Run, in a sandbox without network. ";
const FROM_LINK_EDITED = "This is your edit of a link's code. Restore original shows the link's own. ";

// The same notice is not set again, or a screen reader would repeat it at every key.
function say(...parts) {
  const notice = byId("notice");
  const text = parts.map((part) => part.textContent ?? part).join("");
  if (text !== notice.textContent) notice.replaceChildren(...parts);
}

export class Workspace {
  constructor(choices, onEdit) {
    this.choices = choices;
    this.onEdit = onEdit;
    this.editor = new Editor(byId("editor"), () => this.noteEdit());
    this.suggestions = new Suggestions(this.editor, say);
    byId("seed").oninput = () => this.noteEdit();
    byId("restore").onclick = () => this.restore();
    byId("share").onclick = () => this.share();
  }

  // Returns what a fragment asks for. If it cannot be read, that is a listing, and a `problem` to show.
  async resolve(fragment) {
    const [first] = Object.keys(this.choices);
    const choice = choiceIn(fragment);
    const listing = (name, problem) => ({ choice: name, fragment: name, original: this.choices[name], problem });
    if (!fragment) return listing(first);
    if (!Object.hasOwn(this.choices, choice)) {
      return listing(first, `This link names none of ${Object.keys(this.choices).join(", ")}. It may be cut off.`);
    }
    try {
      const original = await readFragment(fragment);
      return original ? { choice, fragment, original, isLink: true } : listing(choice);
    } catch ({ message }) {
      return listing(choice, `${message} The code below is not the link's.`);
    }
  }

  open({ choice, fragment, original, isLink, problem }) {
    Object.assign(this, { choice, fragment, original });
    const draft = loadDraft(fragment);
    const { source, seed } = draft ?? original;
    byId("choice").value = choice;
    byId("seed").value = seed;
    this.editor.open(source);
    this.suggestions.show(this.choices[choice]);
    const back = make("a", { href: `#${choice}`, textContent: "Leave the link" });
    this.lastingNotice = isLink ? [FROM_LINK, back] : [];
    say();
    if (isLink) say(draft ? FROM_LINK_EDITED : FROM_LINK, back);
    else say(problem ?? (draft ? "This is your edit from an earlier visit." : ""));
  }

  // Throws if the seed is no number.
  read() {
    return { choice: this.choice, source: this.editor.source, seed: parseSeed(byId("seed").value) };
  }

  noteEdit() {
    const draft = { source: this.editor.source, seed: byId("seed").value };
    const isOriginal = draft.source === this.original.source && draft.seed === String(this.original.seed);
    const isStored = saveDraft(this.fragment, isOriginal ? null : draft);
    if (isStored || isOriginal) say(...this.lastingNotice); // any other, such as a copied link, is outdated
    else say(NOT_STORED);
    this.suggestions.update();
    this.onEdit();
  }

  restore() {
    byId("seed").value = this.original.seed;
    this.editor.replace(this.original.source);
    this.editor.select(0, 0);
    say("The original is back. Ctrl+Z in the editor undoes this.");
  }

  async share() {
    const link = new URL(location);
    try {
      const { choice, seed, source } = this.read();
      link.hash = await writeFragment(choice, seed, source);
    } catch ({ message }) {
      return say(message);
    }
    say();
    const field = make("input", { value: link, readOnly: true, ariaLabel: "Link", onfocus: () => field.select() });
    try {
      await navigator.clipboard.writeText(link.href);
      say("Copied: ", field);
    } catch { // plain HTTP has no clipboard, and a browser may deny it
      say("Copy this link: ", field);
      field.focus();
    }
  }
}
