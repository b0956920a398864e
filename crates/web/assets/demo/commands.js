/** Makes the buttons beside the shell commands copy them. */

import { update } from "../console/dom.js";

for (const line of document.querySelectorAll(".command")) {
  const text = line.querySelector("code");
  const button = line.querySelector("button");
  if (!text || !button) continue;
  button.onclick = async () => {
    // If the browser refuses, the selection can be copied with the keyboard.
    getSelection()?.selectAllChildren(text);
    const copying = navigator.clipboard.writeText(text.textContent ?? "");
    update(button, await copying.then(() => "Copied").catch(() => "Selected"));
  };
  button.onblur = () => update(button, "Copy");
}
