import { Idiomorph } from "idiomorph";
import { call, renderer } from "../../support/livewire-imitation.js";
import { like, submit } from "./api.js";

/** Livewire keeps what the reader has typed, and the properties that `mount` has copied. */
function keepsValue(node) {
  if (!node.matches?.("input, textarea")) return false;
  return globalThis.settings.copiesOnce || node.value !== node.defaultValue;
}

renderer.show = (el, html) => {
  const callbacks = { beforeNodeMorphed: (node) => !keepsValue(node) };
  Idiomorph.morph(el, html, { morphStyle: "innerHTML", callbacks });
};

const save = (values) => call("record", "save", values).catch(() => {});
document.addEventListener("submit", (event) => submit(event, save));
document.addEventListener("click", ({ target }) => target.id === "like" && like());
