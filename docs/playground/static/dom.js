// Finding and making the page's elements. Text is never parsed as HTML.

const { document } = globalThis;

export const byId = (id) => document.getElementById(id);

export const make = (tag, properties) => Object.assign(document.createElement(tag), properties);
