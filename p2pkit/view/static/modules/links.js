// How strongly links are drawn, and which nodes are hubs; as in model/links.py.

const MAX_SPARSE_DEGREE = 10; // mean degree up to which a reader can follow single links
const MAX_SPARSE_NODES = 250;
const HUB_FACTOR = 2.5; // times the mean degree
const MIN_HUB_DEGREE = 6;

export const HUB_SIZE = 1.8; // times the usual radius

export const isSparse = (links, nodes) => nodes <= MAX_SPARSE_NODES && 2 * links <= MAX_SPARSE_DEGREE * nodes;

// In steps, or each new link would restyle all others.
export function linkOpacity(links, nodes) {
  if (isSparse(links, nodes)) return 0.55;
  const rounded = 2 ** Math.round(Math.log2(Math.max(links, 1)));
  return Math.min(0.3, Math.max(0.06, 4.5 / Math.sqrt(rounded)));
}

// `links` are pairs of names.
export function findHubs(links) {
  const degrees = new Map();
  for (const name of links.flat()) degrees.set(name, (degrees.get(name) ?? 0) + 1);
  const least = Math.max(MIN_HUB_DEGREE, HUB_FACTOR * 2 * links.length / degrees.size);
  return new Set([...degrees.keys()].filter((name) => degrees.get(name) >= least));
}
