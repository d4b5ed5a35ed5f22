// Meters: the captured share and the read success of an attack, and a scene's status lines.

class Meters {
  constructor(view) {
    this.view = view;
    this.element = make("div", { className: "p2p-meters", hidden: true, role: "group", "aria-label": "Attack meters" });
  }

  update() {
    const { meters } = this.view.scene;
    this.element.hidden = !meters.length;
    this.view.root.classList.toggle("p2p-room-in-use", this.isRoomInUse(meters));
    if (hasChanged(this, meters)) this.element.replaceChildren(...meters.map((one) => this.meter(one)));
  }

  // Whether this is a room that students have stopped joining: it is locked, or a call came after the last one.
  isRoomInUse(meters) {
    const { player, joined } = this.view, room = meters.find(({ label }) => label === "Room");
    this.hasSeenCall ||= Boolean(player.route);
    if (!room) return false;
    return !room.text.includes(", code ") || Boolean(player.route) || (this.hasSeenCall && !joined.size);
  }

  meter({ label, text, share, is_harm }) {
    if (share === null) return make("div", { "data-label": label }, make("strong", { textContent: label }), make("span", { textContent: text }));
    const percent = Math.round(100 * share);
    const bar = make("div", { className: `p2p-meter${is_harm ? " p2p-harm" : ""}`, role: "meter", "aria-label": label, "aria-valuenow": percent });
    bar.style.backgroundSize = `${percent}% 100%`;
    return make("div", {}, make("strong", { textContent: `${label}: ${percent} %` }), bar, make("span", { className: "p2p-note", textContent: text }));
  }
}
