/** Pages that show a backend's live query, and renew it by new props. */

import * as react from "@tidings/client/react";
import * as solid from "@tidings/client/solid";
import { createElement, StrictMode, useState } from "react";
import { hydrateRoot } from "react-dom/client";
import { createComponent, createSignal } from "solid-js";
import { render } from "solid-js/web";

const show = ({ status, rows }) => `${status} ${rows.map(({ likes }) => likes)}`;

function ReactList({ first, next }) {
  const [tasks, setTasks] = useState(first);
  return show(react.useQuery(tasks, { renew: () => setTasks(next) }));
}

function SolidList({ first, next }) {
  const [tasks, setTasks] = createSignal(first);
  const result = solid.useQuery(tasks, { renew: () => void setTasks(next) });
  return () => show(result());
}

export function reactApp({ url, ...props }) {
  const list = createElement(StrictMode, null, createElement(ReactList, props));
  return createElement(react.TidingsProvider, { store: react.createStore({ url }) }, list);
}

export function mount({ url, ...props }) {
  const provider = {
    store: solid.createStore({ url }),
    get children() {
      return createComponent(SolidList, props);
    },
  };
  hydrateRoot(document.querySelector("p"), reactApp({ url, ...props }));
  // After React's first render, so that React is the one that finds the module missing.
  return () =>
    render(() => createComponent(solid.TidingsProvider, provider), document.querySelector("div"));
}
