// The figure of an operation, beside the overlay. Python draws it (render/operation); this shows
// it up to the player's step, and lets the reader click, drag and zoom.

import { button, hasChanged, make } from "./dom.js";
import { inkOn } from "./shapes.js";

const { DOMPoint } = globalThis;

const DRAG_PX = 4; // a shorter move is a click
const MAX_ZOOM = 12;
const FILLED_NODES = '[data-look="caller"], [data-look="useful"], [data-look="result"]';

// Without a color, the attribute gets back the one that Python drew.
function recolor(element, attribute, color) {
  if (!element) return;
  element.dataset[attribute] ??= element.getAttribute(attribute);
  element.setAttribute(attribute, color ?? element.dataset[attribute]);
}

export class Figure {
  constructor(view) {
    this.view = view;
    this.isShown = false;
    this.element = make("div", {
      className: "p2p-figure",
      hidden: true,
      onpointerdown: (event) => this.press(event),
      onpointermove: (event) => this.move(event),
      onpointerup: (event) => this.release(event),
      onpointercancel: () => this.held = null,
      onpointerleave: () => this.pointAt(null),
      onwheel: (event) => this.zoom(event),
    });
    this.bar = make("div", { className: "p2p-cost-bar" });
    const small = { className: "p2p-small", hidden: true };
    this.sizeButtons = Object.entries({ overlay: "Overlay", figure: "Figure" }).map(([size, text]) => {
      const element = button(text, `Enlarge the ${size}`, () => this.enlarge(size), small);
      element.classList.add("p2p-enlarge");
      return [size, element];
    });
    this.panelButton = button("Panel", "Show the side panel", () => this.keepPanel(this.isFolded), small);
    this.panelButton.classList.add("p2p-at-desk"); // a presentation has its own
  }

  // Which picture is enlarged: "overlay", "figure", or "both" for neither.
  get size() {
    if (!this.parts?.route) return "overlay";
    const size = this.chosenSize ?? (this.parts.is_beside ? "both" : "overlay");
    const hasRoom = this.view.player.diagram.element.hidden; // three pictures would all be too small
    return size === "both" && !hasRoom ? "overlay" : size;
  }

  // `parts` is null for a path without a figure.
  load(parts) {
    this.parts = parts;
    this.bar.innerHTML = parts?.bar ?? "";
    this.update();
  }

  enlarge(size) {
    this.chosenSize = this.size === size ? "both" : size;
    this.update();
  }

  showOverlay() {
    if (this.size === "figure") this.enlarge("figure");
  }

  keepPanel(isKept) {
    this.isPanelKept = isKept;
    if (!isKept) this.view.select(null);
    this.update();
  }

  update() {
    const { view, parts, size } = this;
    this.isShown = size !== "overlay";
    const hasPanelRoom = !this.isShown || this.isPanelKept;
    const hasSelection = Object.keys(view.selection).length > 0;
    // A selection opens the folded panel over the figure, so that the overlay holds still.
    this.isCovered = !hasPanelRoom && hasSelection && Boolean(this.isFolded || this.isCovered);
    this.isFolded = !hasPanelRoom && !hasSelection;
    this.element.hidden = !this.isShown;
    view.root.classList.toggle("p2p-with-bar", Boolean(parts?.bar));
    view.root.classList.toggle("p2p-with-figure", this.isShown);
    view.root.classList.toggle("p2p-wide-figure", size === "figure");
    view.root.classList.toggle("p2p-folded-side", this.isFolded);
    view.root.classList.toggle("p2p-covering-side", this.isCovered);
    if (hasChanged(this.panelButton, [!parts?.route, size, this.isFolded])) {
      for (const [own, element] of this.sizeButtons) {
        Object.assign(element, { hidden: !parts?.route, ariaPressed: own === size });
      }
      Object.assign(this.panelButton, { hidden: !this.isShown, ariaPressed: !this.isFolded });
    }
    this.draw(this.isShown ? parts[size === "figure" ? "wide_route" : "route"] : "");
    this.mark();
    this.colorNodes();
  }

  // One legend serves both pictures, so the nodes follow an overlay that keeps its own colors.
  colorNodes() {
    const { scene, looks, settings, player } = this.view;
    if (!this.svg || !player.route) return;
    const keepsColors = !looks.hasRouteFills;
    const fillOf = ({ dataset }) => {
      const node = scene.nodes.get(dataset.node);
      return keepsColors && node ? looks.fill(scene, node, settings) : null;
    };
    // A node that was not reached stays pale, rather than look like one that was.
    const nodes = this.all(FILLED_NODES), fills = nodes.map(fillOf);
    const rings = Object.keys(player.route.spare_colors).map((usual) => [usual, looks.endColor(usual)]);
    if (!hasChanged(this.svg, [fills, rings])) return;
    nodes.forEach((node, i) => {
      const ring = node.querySelector("circle:has(+ circle)");
      const usual = ring?.dataset.stroke ?? ring?.getAttribute("stroke");
      recolor(ring, "stroke", new Map(rings).get(usual));
      recolor(node.querySelector("circle:last-of-type"), "fill", fills[i]);
      recolor(node.querySelector(`circle + text[text-anchor="middle"]`), "fill", fills[i] && inkOn(fills[i]));
    });
  }

  draw(source) {
    if (source === this.source) return;
    this.source = source;
    // Each view needs arrowheads of its own: those of a hidden view are not drawn.
    this.element.innerHTML = source.replaceAll("p2p-tip-", `p2p-tip-${this.view.me}-`);
    this.svg = this.element.firstElementChild;
    this.shown = this.held = null;
  }

  // Shows the player's step, the reader's selection, and which nodes are dead by now.
  mark() {
    if (!this.svg) return;
    const { player, selection, pointed, scene, stage } = this.view;
    const { current } = player;
    const last = player.shownStep ?? Infinity;
    const chosen = [selection.node, stage?.hovered, ...pointed, current?.source, current?.target];
    const dead = scene.names("dead");
    if (!hasChanged(this, [last, current?.number, chosen, dead])) return;
    for (const { classList, dataset } of this.all("[data-hop]")) {
      const step = Number(dataset.step);
      classList.toggle("p2p-later", step > last);
      classList.toggle("p2p-current", dataset.node ? chosen.includes(dataset.node) : step === current?.number);
      classList.toggle("p2p-down", dead.includes(dataset.node));
    }
  }

  // Marks the node or the message under the pointer, on the overlay too.
  pointAt(target) {
    const { view } = this;
    const name = target?.closest("[data-node]")?.dataset.node;
    view.player.point(this.stepOf(target?.closest("[data-step]:not([data-node])")));
    if (name === this.pointedName) return;
    this.pointedName = name;
    view.point(name ? [name] : []);
  }

  all(selector) {
    return [...this.svg.querySelectorAll(selector)];
  }

  press({ target, clientX, clientY, pointerId, button }) {
    if (button) return;
    this.held = { part: target.closest("[data-hop]"), x: clientX, y: clientY };
    this.element.setPointerCapture(pointerId);
  }

  move({ target, clientX, clientY }) {
    const { held, svg } = this;
    if (!held) return this.pointAt(target);
    if (!held.isDragged && Math.hypot(clientX - held.x, clientY - held.y) < DRAG_PX) return;
    const scale = svg.getScreenCTM().a;
    const shift = [(clientX - held.x) / scale, (clientY - held.y) / scale];
    Object.assign(held, { x: clientX, y: clientY, isDragged: true });
    if (held.part?.dataset.node) return this.drag(held.part, shift);
    svg.viewBox.baseVal.x -= shift[0];
    svg.viewBox.baseVal.y -= shift[1];
  }

  // A link is one cubic curve: its first two points follow its source, and the others its target.
  drag(node, shift) {
    const { spot } = node.dataset;
    node.shift = shift.map((part, axis) => part + (node.shift?.[axis] ?? 0));
    node.setAttribute("transform", `translate(${node.shift})`);
    for (const path of this.all(`[data-from="${spot}"] path, [data-to="${spot}"] path`)) {
      const { from, to } = path.parentNode.dataset;
      const numbers = path.getAttribute("d").match(/[-\d.e]+/g).map(Number);
      const moved = numbers.map((value, i) => ((i < 4 ? from : to) === spot ? value + shift[i % 2] : value));
      path.setAttribute("d", `M${moved.slice(0, 2)} C${moved.slice(2)}`);
    }
  }

  release() {
    const { held, view } = this;
    this.held = null;
    if (!held || held.isDragged) return;
    const name = held.part?.dataset.node;
    const step = this.stepOf(held.part);
    if (step && !name) view.player.openHop(step);
    else view.select(name ?? null);
  }

  // Null also for a message beyond those that the player holds.
  stepOf(part) {
    const step = Number(part?.dataset.step);
    return step <= this.view.player.hops.length ? step : null;
  }

  zoom(event) {
    event.preventDefault();
    const { svg } = this;
    const box = svg.viewBox.baseVal;
    const whole = Number(svg.getAttribute("width"));
    const width = Math.min(whole, Math.max(whole / MAX_ZOOM, box.width * 1.15 ** Math.sign(event.deltaY)));
    const factor = width / box.width;
    const { x, y } = new DOMPoint(event.clientX, event.clientY).matrixTransform(svg.getScreenCTM().inverse());
    const corner = width === whole ? [0, 0] : [x - (x - box.x) * factor, y - (y - box.y) * factor];
    svg.setAttribute("viewBox", [...corner, width, box.height * factor].join(" "));
  }
}
