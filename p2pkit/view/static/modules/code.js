// The code view: one step at a time, with the lines that ran and what they did; two sides if it compares.
// A comparison opens on its answer, and shows the steps on request.
// It draws a story of `view/code/story.py`. Users' source and values are only ever set as text.

import { answerPanel } from "./answer.js";
import { box, button, make, precise, setText } from "./dom.js";
import { mergedLooks, StepView } from "./step_view.js";

const { ResizeObserver } = globalThis;

const STEPS = { ArrowRight: 1, PageDown: 1, ArrowLeft: -1, PageUp: -1, Home: -Infinity, End: Infinity };
const NO_STEP = "No node has taken a step yet. Press Next, or call a method in a cell.";
const ROW_PX = 18; // of a line of source, with room for some that wrap

const div = (className, ...children) => make("div", { className }, ...children);

// One run: its picture, what the step did, and its source.
class Side {
  constructor(side, picture) {
    this.side = side;
    this.picture = picture;
    const name = side.title || "This step";
    this.facts = make("div", { className: "p2p-code-facts", tabIndex: 0, role: "status", "aria-label": name });
    this.source = make("div", { className: "p2p-code-source", tabIndex: 0, role: "group" });
    this.source.setAttribute("aria-label", `${name}: source`);
    this.element = div("p2p-code-side", picture.element, this.facts, this.source);
  }

  show(step, earlier, isWhole, absence) {
    const { side, picture } = this;
    picture.show({ dead: earlier.at(-1)?.dead, ...step, ...mergedLooks(step ? [...earlier, step] : earlier) });
    const when = step
      ? `${step.follows_gap ? "after steps that were not recorded, " : ""}at ${precise(step.at_s)}`
      : "";
    const effects = (step?.effects ?? []).map(([kind, text, differs]) =>
      make("li", { className: `p2p-effect-${kind}${differs ? " p2p-differs" : ""}` }, text)
    );
    this.facts.replaceChildren(
      div("p2p-note", make("strong", {}, side.title), side.title && when ? ` ${when}` : when),
      make("p", {}, step?.text ?? absence),
      make("ul", {}, ...effects),
    );
    this.showSource(step, isWhole || (!step && !side.title));
  }

  // The functions that ran: whole if they fit, else with the lines that did not run folded.
  rowsOf(step) {
    const { rows } = this.side, excerpt = step?.shown ?? [];
    const owners = [...new Set(excerpt.map((row) => rows[row][2]))];
    const whole = owners.flatMap((owner) => [...rows.keys()].filter((row) => rows[row][2] === owner));
    return whole.length * ROW_PX <= this.source.clientHeight ? whole : excerpt;
  }

  showSource(step, isWhole) {
    const { side: { rows, functions, edited }, source } = this;
    const ran = new Set(step?.ran), only = new Set(step?.only);
    const shown = isWhole ? [...rows.keys()] : this.rowsOf(step);
    source.replaceChildren(...shown.map((row, i) => {
      const [number, text, owner] = rows[row], isFirst = rows[shown[i - 1]]?.[2] !== owner;
      const line = div("p2p-line", make("span", {}, String(number)), make("code", {}, text.trimStart()));
      line.style.setProperty("--indent", `${(text.length - text.trimStart().length) / 2}ch`);
      if (ran.has(row)) line.firstChild.setAttribute("title", "This line ran");
      if (isFirst) line.title = functions[owner];
      line.classList.toggle("p2p-first", isFirst);
      line.classList.toggle("p2p-folded", !isFirst && shown[i - 1] !== row - 1);
      line.classList.toggle("p2p-ran", ran.has(row));
      line.classList.toggle("p2p-differs", only.has(row));
      line.classList.toggle("p2p-edited", edited.includes(row));
      return line;
    }));
    const marks = [".p2p-edited.p2p-ran", ".p2p-differs", isWhole ? ".p2p-ran" : ".p2p-edited"];
    const focus = marks.map((one) => source.querySelector(one)).find(Boolean);
    const above = [...source.children].findLast((one) => one.offsetTop <= focus?.offsetTop - source.clientHeight / 6);
    source.scrollTop = above?.offsetTop ?? 0;
  }
}

export class CodeView {
  constructor({ root, port, me, constructor: View }) {
    Object.assign(this, { root, port, me, View, pictures: [], isWhole: false, remark: "" });
    this.sizes = new ResizeObserver(() => this.update());
  }

  get chapter() {
    return this.story.chapters[this.number];
  }

  receive(message) {
    if (message.code) this.open(message);
    else if (message.type === "steps") this.append(message);
    else if (message.type === "reply" && message.to === this.me) this.onReply(message);
    else if (message.type === "silence" || (message.type === "lost" && this.isLive)) this.say(message.text);
  }

  // A story is repeated when a view connects and when its cluster ends; the reader keeps their place.
  open({ code, about }) {
    const extent = (story) => String(story?.chapters.map(({ first, steps }) => [first, steps.length]));
    const isKnown = extent(code) === extent(this.story);
    this.isLive = about.live;
    if (!isKnown) {
      this.story = code;
      [this.number, this.index] = code.opens;
      this.showsAnswer = Boolean(code.answer);
      this.arrange();
    }
    this.update();
  }

  // The view follows to a new call, and by one step if the reader has asked for it.
  append({ after, steps, source, is_cut_off }) {
    const { chapter, story } = this, known = chapter.first + chapter.steps.length;
    if (after > known) return this.port.send({ type: "hello", from: this.me });
    const fresh = steps.slice(known - after), wasLast = this.index >= chapter.steps.length - 1;
    if (!fresh.length) return;
    Object.assign(story.sides[0], source);
    chapter.is_cut_off = is_cut_off;
    const call = fresh.findIndex(([step]) => step.is_call);
    const isAsked = this.isWaiting || fresh.length === 1;
    if (call >= 0) this.index = chapter.steps.length + call;
    else if (wasLast && isAsked) this.index = chapter.steps.length;
    chapter.steps.push(...fresh);
    const dropped = Math.max(0, chapter.steps.length - story.max_steps);
    Object.assign(chapter.steps[dropped][0], mergedLooks(chapter.steps.slice(0, dropped + 1).flat()));
    chapter.steps.splice(0, dropped);
    chapter.first += dropped;
    this.index = Math.max(0, this.index - dropped);
    this.say("");
  }

  onReply({ error }) {
    this.isWaiting = false;
    this.say(error);
  }

  say(text) {
    this.remark = text ?? "";
    this.update();
  }

  arrange() {
    const { root } = this, hadFocus = root.contains(root.ownerDocument.activeElement);
    this.close();
    const body = this.showsAnswer ? this.answerBody() : this.stepsBody();
    root.replaceChildren(body);
    root.setAttribute("aria-label", this.showsAnswer ? "The result of the run" : "The lines that ran");
    root.dataset.drawn = "yes";
    // A page of its own takes the keys at once; one in a frame must not take the focus.
    if (hadFocus || (this.port.isPage && globalThis.top === globalThis.self)) body.focus({ preventScroll: true });
  }

  toggle() {
    this.showsAnswer = !this.showsAnswer;
    this.arrange();
    this.update();
  }

  newPicture(side) {
    this.pictures.push(new StepView(this.View, side));
    return this.pictures.at(-1);
  }

  heading(text) {
    return make(this.port.isPage ? "h1" : "h2", {}, text);
  }

  editLines() {
    const line = ([sign, text]) =>
      make("code", { className: sign === "-" ? "p2p-removed" : "p2p-added" }, `${sign} ${text}`);
    return div("p2p-code-edit", ...this.story.edit.map(line));
  }

  answerBody() {
    const { answer, sides, note } = this.story;
    const panels = sides.map((side, i) =>
      answerPanel(side.title, answer.panels[i], (state) => {
        const picture = this.newPicture(side);
        picture.show(state);
        return picture.element;
      })
    );
    return make(
      "div",
      { className: "p2p-code p2p-result", tabIndex: -1 },
      this.heading(answer.headline),
      make("p", { className: "p2p-code-note" }, note),
      div("p2p-result-panels", ...panels),
      this.editLines(),
      button("Show the lines that ran", "Step through the run", () => this.toggle()),
      this.outcomes(),
    );
  }

  stepsBody() {
    const { story } = this, compares = story.sides.length > 1;
    this.sides = story.sides.map((side) => new Side(side, this.newPicture(side)));
    this.count = make("span", { className: "p2p-note" });
    this.note = make("p", { className: "p2p-code-note", role: "status" });
    this.back = button("Back", "The step before (←)", () => this.step(-1));
    this.next = button("Next", "The next step (→)", () => this.step(1), { className: "p2p-primary" });
    this.slider = make("input", { type: "range", min: 0, "aria-label": "Step" });
    this.slider.oninput = () => this.go(this.number, Number(this.slider.value));
    this.tabs = story.chapters.map(({ title, focus, difference }, number) => {
      const hint = difference === null ? "Show these steps" : "Go to the first difference in it";
      return button(title, hint, () => this.go(number, focus ?? 0), { hidden: !compares });
    });
    const whole = box("Whole class", this.isWhole, (isOn) => {
      this.isWhole = isOn;
      this.update();
    });
    const result = story.answer && button("Result", "Back to the pictures", () => this.toggle());
    const body = make(
      "div",
      { className: compares ? "p2p-code p2p-compares" : "p2p-code", tabIndex: -1 },
      make(
        "header",
        {},
        this.heading(story.title),
        result,
        ...this.tabs,
        this.slider,
        this.count,
        this.back,
        this.next,
      ),
      this.editLines(),
      this.note,
      div("p2p-code-sides", ...this.sides.map((side) => side.element)),
      this.legend(compares, whole),
      story.answer ? null : this.outcomes(),
    );
    body.addEventListener("keydown", (event) => this.onKey(event));
    this.sizes.observe(this.sides[0].source);
    return body;
  }

  legend(compares, control) {
    const entries = [
      ["p2p-key-in", "received"],
      ["p2p-key-out", "sent"],
      ["p2p-key-ran", "line ran"],
      ...(compares ? [["p2p-key-differs", "only on this side"]] : []),
    ];
    return div("p2p-code-legend", ...entries.map(([className, text]) => make("span", { className }, text)), control);
  }

  outcomes() {
    const { outcomes, agreed, sides, scenario } = this.story;
    if (!outcomes.length && !agreed && !scenario) return null;
    const cell = ([text, ok]) => make("td", { className: ok === false ? "p2p-error" : "" }, text);
    const titles = ["Outcome", ...sides.map((side) => side.title)].map((text) => make("th", { scope: "col" }, text));
    const rows = outcomes.map(([subject, ...cells]) =>
      make("tr", {}, make("th", { scope: "row" }, subject), ...cells.map(cell))
    );
    return make(
      "div",
      { className: "p2p-code-outcomes", tabIndex: 0, role: "group", "aria-label": "Outcomes" },
      scenario ? make("code", {}, scenario) : null,
      rows.length ? make("table", {}, sides.length > 1 ? make("tr", {}, ...titles) : null, ...rows) : null,
      agreed ? make("p", {}, agreed) : null,
    );
  }

  update() {
    if (!this.story || this.showsAnswer) return;
    const { chapter: { first, steps, total = first + steps.length }, index } = this;
    setText(this.note, this.noteText());
    const absence = this.sides.length > 1
      ? "This run has no such step."
      : this.isLive
      ? NO_STEP
      : "No node took a step.";
    this.sides.forEach((side, i) => {
      const earlier = steps.slice(0, index).map((pair) => pair[i]).filter(Boolean);
      side.show(steps[index]?.[i] ?? null, earlier, this.isWhole, absence);
    });
    const position = steps.length ? `step ${first + index + 1}${total ? ` of ${total}` : ""}` : "";
    setText(this.count, position);
    Object.assign(this.slider, { max: Math.max(0, steps.length - 1), value: index });
    this.slider.setAttribute("aria-valuetext", position);
    this.tabs.forEach((tab, number) => tab.setAttribute("aria-pressed", number === this.number));
    this.back.setAttribute("aria-disabled", index === 0);
    this.next.setAttribute("aria-disabled", index >= steps.length - 1 && !this.isLive);
  }

  noteText() {
    const { chapter: { steps, is_cut_off, difference }, index, story } = this;
    if (this.remark) return this.remark;
    if (index === steps.length - 1 && is_cut_off) return "The run went on; its later steps are not shown.";
    if (difference !== null && index > difference) return "The runs have parted: each side shows its own next step.";
    if (this.number > 0 && story.chapters[0].difference !== null) {
      return "The nodes differed after joining, so the operation may differ where no edited line runs.";
    }
    return story.note;
  }

  go(number, index) {
    this.number = number;
    this.index = Math.max(0, Math.min(this.chapter.steps.length - 1, index));
    this.say("");
  }

  // Beyond the last step, a running cluster takes its next one.
  step(by) {
    const isLast = this.index >= this.chapter.steps.length - 1;
    if (by !== 1 || !isLast || !this.isLive) return this.go(this.number, this.index + by);
    if (this.isWaiting) return;
    this.isWaiting = true;
    this.port.send({ type: "command", from: this.me, name: "step" });
  }

  onKey(event) {
    if (!(event.key in STEPS) || event.ctrlKey || event.metaKey || event.altKey) return;
    event.preventDefault();
    event.stopPropagation();
    this.step(STEPS[event.key]);
  }

  close() {
    for (const picture of this.pictures.splice(0)) picture.remove();
    this.sizes.disconnect();
  }
}
