// Small shapes on a canvas, in pixels.

const { Path2D } = globalThis;

export const font = (px, weight = 600) => `${weight} ${px}px system-ui, sans-serif`;

// A quadratic curve that leaves out `first` and `last` pixels at its ends.
export function curve([x1, y1, x2, y2], [x, y], first, last) {
  const toward = (from_x, from_y, px) => {
    const share = Math.min(0.9, px / (Math.hypot(x - from_x, y - from_y) || 1));
    return [from_x + (x - from_x) * share, from_y + (y - from_y) * share];
  };
  const path = new Path2D(), start = toward(x1, y1, first), end = toward(x2, y2, last);
  path.moveTo(...start);
  path.quadraticCurveTo(x, y, ...end);
  const mix = (from, by, to, share) => (1 - share) ** 2 * from + 2 * (1 - share) * share * by + share ** 2 * to;
  const at = (share) => [mix(x1, x, x2, share), mix(y1, y, y2, share)];
  const along = (share) => [mix(start[0], x, end[0], share), mix(start[1], y, end[1], share)]; // on the path itself
  return { path, end, angle: Math.atan2(y2 - y, x2 - x), at, along };
}

export function polygon(context, points) {
  context.beginPath();
  for (const point of points) context.lineTo(...point);
}

export function arrowTip(context, [x, y], angle, px) {
  const corner = (turn, far) => [x + far * Math.cos(angle + turn), y + far * Math.sin(angle + turn)];
  polygon(context, [corner(0, 0.4 * px), corner(2.55, 0.8 * px), corner(-2.55, 0.8 * px)]);
  context.fill();
}

export function circle(context, [x, y], radius) {
  context.beginPath();
  context.arc(x, y, radius, 0, 2 * Math.PI);
}

export function pillSize(context, text, px) {
  context.font = font(px);
  return [Math.max(px + 6, context.measureText(text).width + 10), px + 6];
}

// Text in a rounded box with a colored border; `align` 0 centers it, 1 puts it to the right.
export function pill(context, text, [x, y], color, inks, px, align = 0) {
  Object.assign(context, { textAlign: "center", textBaseline: "middle", lineWidth: 1.5 });
  const [wide, high] = pillSize(context, text, px), middle = x + align * wide / 2;
  Object.assign(context, { fillStyle: inks.paper, strokeStyle: color });
  context.beginPath();
  context.roundRect(middle - wide / 2, y - high / 2, wide, high, high / 2);
  context.fill();
  context.stroke();
  context.fillStyle = inks.ink;
  context.fillText(text, middle, y + 0.5);
}

// Black or white, whichever is more legible on a color.
export function inkOn(color) {
  const [red, green, blue] = [1, 3, 5].map((i) => parseInt(color.slice(i, i + 2), 16));
  return 0.3 * red + 0.59 * green + 0.11 * blue > 140 ? "#10141b" : "#ffffff";
}

export const brief = (value) =>
  Math.abs(value) >= 100 ? Math.round(value).toLocaleString("en") : String(Number(value.toPrecision(3)));

// The ends of a scale, with more digits if `brief` cannot tell them apart.
export function rangeText(low, high) {
  if (low === high || brief(low) !== brief(high)) return `${brief(low)} to ${brief(high)}`;
  const digits = Math.min(Math.max(Math.ceil(-Math.log10(high - low)), 1), 15);
  return `${low.toFixed(digits)} to ${high.toFixed(digits)}`;
}
