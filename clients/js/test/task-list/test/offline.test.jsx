/** The components that docs/guide/offline.md shows. */

import { act, cleanup, fireEvent, screen, waitFor } from "@testing-library/react";
import { createOfflineStore, keyValueStorage } from "@tidings/client/persist";
import { expect, test } from "vitest";
import { Search, TaskHeading, Unsaved } from "../src/offline";
import { queries } from "../src/tidings.gen";
import { renderWith, signIn } from "./sign-in";

const OFFLINE = {
  WebSocket: class {
    constructor() {
      queueMicrotask(() => this.onclose?.({ code: 1006 }));
    }
    close() {}
  },
  fetch: () => Promise.reject(new TypeError("offline")),
  onError() {},
};

function createInMemory(options, items = new Map()) {
  const storage = keyValueStorage({
    getItem: (key) => items.get(key),
    setItem: (key, value) => items.set(key, value),
    removeItem: (key) => items.delete(key),
    getAllKeys: () => [...items.keys()],
  });
  return createOfflineStore({ ...options, queries, storage });
}

/** Returns a function that loads the page again on the same device. */
function createDevice() {
  const claims = { sub: "ann", tenant: crypto.randomUUID() };
  const items = new Map();
  let store;
  const load = (component, network) => {
    cleanup();
    store?.close();
    store = signIn(claims, (own) => createInMemory({ ...own, ...network }, items));
    renderWith(store, component);
    return store;
  };
  return { items, load };
}

test("after one visit, a search and a task's page work offline", async () => {
  const { items, load } = createDevice();
  load(<Search text="" />, OFFLINE);
  await screen.findByText("Connect once to download your tasks.");

  const id = crypto.randomUUID();
  const store = load(<Search text="" />);
  await store.mutate("add_task", { id: crypto.randomUUID(), title: "Buy milk" });
  await store.mutate("add_task", { id, title: "Buy tea" });
  await waitFor(() =>
    expect([...items].some((item) => /result.*Buy tea/.test(item.join()))).toBe(true),
  );

  load(<Search text="milk" />, OFFLINE);
  await screen.findByText("Buy milk");
  expect(screen.queryByText("Buy tea")).toBeNull();
  load(<TaskHeading id={id} />, OFFLINE);
  expect((await screen.findByRole("heading")).textContent).toBe("Buy tea");
});

test("the queue can be tested with an offline store in memory", async () => {
  const ann = signIn({ sub: "ann", tenant: crypto.randomUUID() }, createInMemory);
  renderWith(ann, <Unsaved />);
  ann.mutate("finish_task", { id: "deleted" }).catch(() => {});
  await act(() => ann.settled());
  expect(screen.getByRole("alert").textContent).toMatch(/was not saved/);
});

test("without IndexedDB, the store names the fix and works in memory", async () => {
  const errors = [];
  const onError = (error) => errors.push(error.message);
  const claims = { sub: "ann", tenant: crypto.randomUUID() };
  const store = signIn(claims, (options) => createOfflineStore({ ...options, onError }));
  await store.mutate("add_task", { id: crypto.randomUUID(), title: "Buy tea" });
  expect(errors).toEqual([expect.stringMatching(/IndexedDB is missing.*`storage`/)]);
});

test("a queued write that is refused is listed until it is discarded", async () => {
  const { load } = createDevice();
  const offline = load(<Unsaved />, OFFLINE);
  offline.mutate("finish_task", { id: "deleted" }).catch(() => {});
  await screen.findByText("Unsaved changes: 1");

  const online = load(<Unsaved />);
  await act(() => online.settled());
  expect(screen.getByRole("alert").textContent).toMatch(/^A finished task .* deleted meanwhile/);
  fireEvent.click(screen.getByText("Discard"));
  expect(screen.queryByRole("alert")).toBeNull();
});
