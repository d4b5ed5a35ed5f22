// The protocol's own drawing of the operation that is played, step by step; see steps.py.

const HELD_SHARE = 0.04; // of the chart's width, in which it shows the values of the step itself

export class Pictures {
  // Each frame has what changed up to the step that is its `number`.
  constructor(frames = []) {
    this.frames = frames;
    this.outcome = this.at(Infinity);
    this.isOfOperation = Boolean(this.outcome?.legend.is_of_operation);
  }

  // Returns the looks, legend and chart after a step; null if there are no pictures.
  at(step) {
    const { frames } = this, count = frames.findLastIndex(({ number }) => number <= step) + 1;
    if (!count) return null;
    if (count === this.shown?.count) return this.shown;
    const picture = { count, looks: new Map(), samples: [] };
    for (const frame of frames.slice(0, count)) {
      for (const entry of Object.entries(frame.looks)) picture.looks.set(...entry);
      picture.samples.push(...frame.samples);
    }
    // The legend has the categories of all steps, so that it holds still.
    const legends = frames.map(({ legend }) => legend).filter(Boolean);
    picture.legend = { ...legends.at(-1), colors: Object.assign({}, ...legends.map(({ colors }) => colors)) };
    const [first_s, last_s] = [frames[0].at_s, frames.at(-1).at_s], held_s = HELD_SHARE * (last_s - first_s);
    Object.assign(picture, { at_s: frames[count - 1].at_s + held_s, period_s: [first_s, last_s + held_s] });
    return this.shown = picture;
  }
}
