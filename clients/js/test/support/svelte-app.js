/** Pages that use every Svelte store. `vue-app.js` behaves the same. */

import "@tidings/client/live";
import { createOfflineStore } from "@tidings/client/persist";
import { createStore } from "@tidings/client/svelte";
import { hydrate, mount as mountComponent, unmount } from "svelte";
import { render } from "svelte/server";
import Hooks from "./components/Hooks.svelte";
import Lists from "./components/Lists.svelte";
import Queue from "./components/Queue.svelte";

const html = async (component, props) => render(component, { props }).body;

export const toHtml = (options) => html(Hooks, { store: createStore(options) });
export const listsToHtml = (props) => html(Lists, { store: createStore(), ...props });
export const toHtmlWithoutStore = () => html(Queue, {});

export function mount(target, options, onRender) {
  const root = hydrate(Hooks, { target, props: { store: createStore(options), onRender } });
  return () => unmount(root);
}

export function mountLists(target, options, props) {
  hydrate(Lists, { target, props: { store: createStore(options), ...props } });
}

export function mountQueue(target, options) {
  mountComponent(Queue, { target, props: { store: createOfflineStore(options) } });
}
