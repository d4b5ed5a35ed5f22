// Finding and making the page's elements. Text is never parsed as HTML.

const { document } = globalThis;

export const byId = (id) => document.getElementById(id);

// On a narrow screen, the page scrolls.
export const reveal = (id) => byId(id).scrollIntoView({ block: "nearest" });

export const make = (tag, properties) => Object.assign(document.createElement(tag), properties);
