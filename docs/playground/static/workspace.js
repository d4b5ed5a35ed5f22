// The left side: the code, the scenario and the seed, which come from a listing, a link or a stored draft.

import { byId, make, reveal } from "./dom.js";
import { Editor } from "./editor.js";
import { choiceIn, parseSeed, readFragment, writeFragment } from "./links.js";
import { forgetDisplaced, loadDisplaced, loadDraft, saveDraft } from "./storage.js";
import { Suggestions } from "./suggestions.js";

const { location, navigator } = globalThis;

// With room below it, an edit of the last line stays in sight when a message makes the editor smaller.
const SOURCE_OPTIONS = { textInputAriaLabel: "Python source", scrollPastEnd: 0.5 };
const SCENARIO_OPTIONS = { textInputAriaLabel: "Scenario", minLines: 3, maxLines: 12, highlightActiveLine: false };

const NOT_STORED = "This browser does not store your edit, so a reload loses it. Copy link keeps it.";
const GENERATED = "The scenario now has lines that fit your class.";
const DISPLACED = "You made a different edit in another tab. ";
const FROM_LINK = "This code comes from a link. It runs only when you press Run, in a sandbox without network. ";
const FROM_LINK_EDITED = "This is your edit of a link's code. Restore original shows the link's own. ";

// The same notice is not set again, or a screen reader would repeat it at every key.
function say(...parts) {
  const notice = byId("notice");
  const text = parts.map((part) => part.textContent ?? part).join("");
  if (text !== notice.textContent) notice.replaceChildren(...parts);
}

// Returns the index of a source's first change to its listing, or else that of the listing's algorithm.
function openingIndex(source, listing) {
  if (source === listing.source) return listing.algorithm;
  let index = 0;
  while (source[index] === listing.source[index]) index += 1;
  return index;
}

export class Workspace {
  constructor(choices, onEdit) {
    this.choices = choices;
    this.onEdit = onEdit;
    this.editor = new Editor(byId("editor"), () => this.noteEdit(), SOURCE_OPTIONS);
    this.scenario = new Editor(byId("scenario"), () => this.noteEdit(), SCENARIO_OPTIONS);
    this.editors = [this.editor, this.scenario];
    this.suggestions = new Suggestions(this.editor, say);
    byId("seed").oninput = () => this.noteEdit();
    byId("restore").onclick = () => this.restore();
    byId("share").onclick = () => this.share().then(() => reveal("notice"));
    byId("to-source").onclick = () => byId("source").scrollIntoView();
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
      if (!original) return listing(choice);
      original.scenario ??= this.choices[choice].scenario;
      return { choice, fragment, original, isLink: true };
    } catch ({ message }) {
      return listing(choice, `${message} The code below is not the link's.`);
    }
  }

  open({ choice, fragment, original, isLink, problem }) {
    Object.assign(this, { choice, fragment, original });
    const draft = loadDraft(fragment);
    const { source, scenario, seed } = draft ?? original;
    byId("choice").value = choice;
    byId("seed").value = seed;
    this.editor.open(source);
    this.scenario.open(scenario ?? original.scenario);
    this.saved = this.draft;
    this.generated = null;
    this.suggestions.show(this.choices[choice]);
    const back = make("a", { href: `#${choice}`, textContent: "Leave the link" });
    this.lastingNotice = isLink ? [FROM_LINK, back] : [];
    say();
    if (isLink) say(draft ? FROM_LINK_EDITED : FROM_LINK, back);
    else say(problem ?? (draft ? "This is your edit from an earlier visit." : ""));
    if (!problem) this.offerDisplaced();
    this.editor.startAt(openingIndex(this.editor.source, this.choices[choice]));
  }

  offerDisplaced() {
    const other = loadDisplaced(this.fragment);
    if (!other || (other.source === this.saved.source && other.scenario === this.saved.scenario)) return;
    const discard = () => {
      forgetDisplaced(this.fragment);
      say(...this.lastingNotice);
    };
    const show = () => {
      discard();
      this.replace(other);
      say("This is the other tab's edit. Ctrl+Z in each editor undoes this.");
    };
    const button = (textContent, onclick) => make("button", { type: "button", textContent, onclick });
    say(DISPLACED, button("Show it", show), " ", button("Discard it", discard), " ", ...this.lastingNotice);
  }

  // Whether the visitor has written the scenario. If not, a run replaces it with one that fits her class.
  get isScenarioOwn() {
    return ![this.choices[this.choice].scenario, this.generated].includes(this.scenario.source);
  }

  showGenerated(scenario) {
    this.generated = scenario;
    if (scenario === this.scenario.source) return;
    this.scenario.replace(scenario);
    if (!byId("notice").textContent) say(GENERATED);
  }

  get draft() {
    return { source: this.editor.source, scenario: this.scenario.source, seed: byId("seed").value };
  }

  // Throws if the seed is no number.
  read() {
    const { choice, draft } = this;
    return { ...draft, choice, seed: parseSeed(draft.seed) };
  }

  noteEdit() {
    const { draft } = this;
    const isOriginal = Object.entries(draft).every(([name, text]) => text === String(this.original[name]));
    const original = { source: this.original.source, scenario: this.original.scenario, seed: `${this.original.seed}` };
    const isStored = saveDraft(this.fragment, draft, this.saved, original);
    if (isStored) this.saved = draft;
    if (isStored || isOriginal) say(...this.lastingNotice); // any other, such as a copied link, is outdated
    else say(NOT_STORED);
    this.suggestions.update();
    this.onEdit();
  }

  replace({ source, scenario, seed }) {
    byId("seed").value = seed;
    this.editor.replace(source);
    this.scenario.replace(scenario ?? this.original.scenario);
    this.editor.startAt(openingIndex(this.editor.source, this.choices[this.choice]));
  }

  restore() {
    this.replace(this.original);
    say("The original is back. Ctrl+Z in each editor undoes this.");
  }

  async share() {
    const link = new URL(location);
    try {
      link.hash = await writeFragment(this.read());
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
