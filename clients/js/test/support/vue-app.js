/** Pages that use every Vue composable. `svelte-app.js` behaves the same. */

import "@tidings/client/live";
import { createOfflineStore } from "@tidings/client/persist";
import { createStore, storeKey, useConnection } from "@tidings/client/vue";
import { createApp, createSSRApp, ref } from "vue";
import { renderToString } from "vue/server-renderer";
import Hooks from "./components/Hooks.vue";
import Lists from "./components/Lists.vue";
import Queue from "./components/Queue.vue";

const app = (component, store, props) => createSSRApp(component, props).provide(storeKey, store);

export const toHtml = (options) => renderToString(app(Hooks, createStore(options)));
export const listsToHtml = (props) => renderToString(app(Lists, createStore(), props));
export const toHtmlWithoutStore = () =>
  renderToString(createSSRApp({ setup: useConnection, render: () => "" }));

export function mount(element, options, onRender) {
  const root = app(Hooks, createStore(options), { onRender });
  root.mount(element);
  return () => root.unmount();
}

export function mountLists(element, options, props) {
  app(Lists, ref(createStore(options)), props).mount(element);
}

export function mountQueue(element, options) {
  createApp(Queue).provide(storeKey, createOfflineStore(options)).mount(element);
}
