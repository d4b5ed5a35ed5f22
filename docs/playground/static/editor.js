// An editor: Ace, set up for Python.

const { ace } = globalThis;

const CONTEXT_LINES = 3;

export class Editor {
  // `options` are Ace's.
  constructor(element, onChange, options) {
    this.onChange = onChange;
    this.ace = ace.edit(element, {
      showPrintMargin: false,
      showFoldWidgets: false,
      enableKeyboardAccessibility: true, // Escape leaves the editor, where Tab indents
      ...options,
    });
    this.ace.renderer.setPadding(2);
    // These would load parts of Ace that the site does not have.
    this.ace.commands.removeCommands(["showSettingsMenu", "openCommandPalette", "gotoline"]);
  }

  get source() {
    return this.ace.getValue();
  }

  setDark(isDark) {
    this.ace.setTheme(isDark ? "ace/theme/github_dark" : "ace/theme/github_light_default");
  }

  // Shows another file, with an empty undo history. Lines wrap, so that no code of a link is out of sight.
  open(source) {
    const session = ace.createEditSession(source, "ace/mode/python");
    session.setOptions({ useWorker: false, wrap: true, tabSize: 4, useSoftTabs: true, newLineMode: "unix" });
    session.on("change", () => {
      this.clearError();
      this.onChange();
    });
    this.clearError();
    this.ace.setSession(session);
    this.ace.renderer.updateFull(true); // an editor that grows with its text takes its room before another scrolls
  }

  // Replaces the text as one step that can be undone.
  replace(source) {
    const { session } = this.ace;
    session.markUndoGroup();
    session.doc.setValue(source);
    session.markUndoGroup();
    this.ace.clearSelection();
  }

  select(start, end) {
    const { doc } = this.ace.session;
    const range = ace.Range.fromPoints(doc.indexToPosition(start), doc.indexToPosition(end));
    this.ace.selection.setRange(range);
    this.reveal(range.start.row);
  }

  // Puts the cursor at an index, and its line near the top.
  startAt(index) {
    const position = this.ace.session.doc.indexToPosition(index);
    this.ace.selection.moveToPosition(position);
    this.ace.resize(true);
    this.ace.scrollToLine(Math.max(0, position.row - CONTEXT_LINES), false, false);
  }

  reveal(row) {
    this.ace.resize(true);
    this.ace.scrollToLine(row, true, false);
  }

  markError(line, text) {
    const { session } = this.ace;
    const row = Math.min(line, session.getLength()) - 1;
    this.clearError();
    session.setAnnotations([{ row, text, type: "error" }]);
    this.marker = session.addMarker(new ace.Range(row, 0, row, Infinity), "error-line", "fullLine");
    this.reveal(row);
  }

  clearError() {
    if (!this.marker) return;
    this.ace.session.removeMarker(this.marker);
    this.ace.session.clearAnnotations();
    this.marker = null;
  }
}
