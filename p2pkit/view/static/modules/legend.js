// A legend names each thing once.

// Rows are [mark, color, text]. A protocol's category may have the name of a role, a state or a kind
// of edge: the row then has the category's color, and the mark that says more than a dot.
export function distinctRows(rows) {
  const byText = new Map();
  for (const [mark, color, text] of rows) {
    const [oldMark, oldColor] = byText.get(text) ?? ["dot", color];
    byText.set(text, [oldMark === "dot" ? mark : oldMark, oldColor, text]);
  }
  return [...byText.values()];
}
