// Starts the playground, or says why it cannot start. This is no module, because those do not load from a folder.

function showObstacle(id) {
  const { document } = globalThis;
  document.querySelector("main").hidden = true;
  document.getElementById("choice").hidden = true;
  const element = document.getElementById(id);
  element.hidden = false;
  return element;
}

if (globalThis.location.protocol === "file:") {
  showObstacle("from-folder");
} else {
  import("./main.js").then(({ start }) => start()).catch(({ message }) => {
    showObstacle("failure").textContent = `The playground could not start: ${message}. Reload the page to try again.`;
  });
}
