// Accessible names and keyboard access that the theme leaves out.
document.querySelector(".md-search")?.setAttribute("aria-label", "Search");
addEventListener("load", () => {
  for (const box of document.querySelectorAll(".md-typeset__scrollwrap")) box.tabIndex = 0;
});

// The reader's guesses and slider positions are kept in the browser, by page and widget.
for (const form of document.querySelectorAll(".p2pkit-predict form, .p2pkit-explore form")) {
  const inputs = [...form.querySelectorAll("input")];
  const isPredict = Boolean(form.closest(".p2pkit-predict"));
  const name = isPredict
    ? form.previousElementSibling.textContent
    : [...form.querySelectorAll("img")][0].alt + inputs.map((one) => one.dataset.labels);
  const key = `${location.pathname} ${name}`;
  try {
    const saved = JSON.parse(localStorage.getItem(key));
    if (saved && isPredict) {
      form.elements.guess.value = saved;
      if (form.checkValidity()) form.requestSubmit();
    } else if (saved) {
      inputs.forEach((one, at) => one.value = saved[at]);
      inputs[0].dispatchEvent(new Event("input", { bubbles: true }));
    }
    form.addEventListener(isPredict ? "submit" : "input", () => {
      const state = isPredict ? form.elements.guess.value : inputs.map((one) => one.value);
      localStorage.setItem(key, JSON.stringify(state));
    });
  } catch (error) {
    console.warn("This browser does not keep guesses between visits:", error);
  }
}
