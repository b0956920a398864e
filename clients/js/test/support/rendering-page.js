/** Hydrates the pages of rendering-app.js in a browser. */

import { createStore } from "@tidings/client/react";
import { createRoot, hydrateRoot } from "react-dom/client";
import { getNextElement, hydrate, insert, template } from "solid-js/web";
import { reactApp, solidApp, suspendingApp } from "./rendering-app.js";

const root = document.querySelector("main");

function paragraph(text, onClick) {
  const element = getNextElement(template("<p>"));
  element.addEventListener("click", onClick);
  insert(element, text);
  return element;
}

window.start = {
  React: (url, props) => hydrateRoot(root, reactApp(createStore({ url }), props)),
  Solid: (url, props) => hydrate(() => solidApp(createStore({ url }), props, paragraph), root),
  Suspense: (url, n) =>
    createRoot(root).render(suspendingApp(createStore({ url, keepMs: 0 }), { n })),
};
