// The suggested edits of a listing, as buttons that apply them.

import { byId, make, reveal } from "./dom.js";

const applied = (source, edit) => source.split(edit.old).join(edit.new);

export class Suggestions {
  constructor(editor, say) {
    this.editor = editor;
    this.say = say;
    this.edits = [];
  }

  show({ source, edits }) {
    this.listing = source;
    this.edits = edits;
    this.buttons = edits.map((edit) =>
      make("button", { type: "button", textContent: edit.text, onclick: () => this.toggle(edit) })
    );
    byId("edit-list").replaceChildren(...this.buttons);
    this.update();
  }

  // The suggestion that is the only change to the listing, if there is one.
  get current() {
    const { source } = this.editor;
    return this.edits.find((edit) => applied(this.listing, edit) === source);
  }

  update() {
    const { current } = this;
    this.edits.forEach((edit, i) => this.buttons[i].setAttribute("aria-pressed", edit === current));
  }

  // One suggestion replaces another, but what the visitor typed is kept.
  toggle(edit) {
    const { current, editor } = this;
    const source = current ? this.listing : editor.source;
    if (source.split(edit.old).length !== 2) {
      this.say("The lines of this suggestion have changed. Restore the original to try it.");
      return reveal("notice");
    }
    const isUndone = edit === current;
    const start = source.indexOf(edit.old);
    editor.replace(isUndone ? source : applied(source, edit));
    editor.select(start, start + (isUndone ? edit.old : edit.new).length);
  }
}
