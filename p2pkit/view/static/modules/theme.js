// Theme: light or dark, as JupyterLab, VS Code, an embedding site or the system has it.

const { document, getComputedStyle, matchMedia, MutationObserver } = globalThis;

const INKS = ["ink", "muted", "paper", "edge", "accent", "danger", "well", "side-a", "side-b", "side-c", "side-d"];

export class Theme {
  constructor(root, changed) {
    this.root = root;
    this.chosen = null;
    this.update = () => {
      const name = this.chosen ?? this.inherited();
      if (name === root.dataset.theme) return;
      root.dataset.theme = name;
      changed();
    };
    this.system = matchMedia("(prefers-color-scheme: dark)");
    this.system.addEventListener("change", this.update);
    this.observer = new MutationObserver(this.update);
    // A frame sees the page around it only if both have the same origin.
    this.body = globalThis.frameElement?.ownerDocument.body ?? document.body;
    this.observer.observe(this.body, { attributeFilter: ["data-jp-theme-light", "data-md-color-scheme", "class"] });
    root.dataset.theme = this.inherited();
  }

  get isDark() {
    return this.root.dataset.theme === "dark";
  }

  inherited() {
    const { dataset, classList } = this.body;
    if (dataset.mdColorScheme) return dataset.mdColorScheme === "slate" ? "dark" : "light";
    if (dataset.jpThemeLight) return dataset.jpThemeLight === "true" ? "light" : "dark";
    if (classList.contains("vscode-light")) return "light";
    return classList.contains("vscode-dark") || this.system.matches ? "dark" : "light";
  }

  toggle() {
    this.chosen = this.isDark ? "light" : "dark";
    this.update();
  }

  // The style sheet's colors, for canvases. A detached element has none yet.
  inks() {
    const style = getComputedStyle(this.root);
    return Object.fromEntries(INKS.map((name) => [name, style.getPropertyValue(`--p2p-${name}`).trim() || "#777777"]));
  }

  close() {
    this.system.removeEventListener("change", this.update);
    this.observer.disconnect();
  }
}
