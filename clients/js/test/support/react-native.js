/** A realm with the globals of React Native 0.86, as far as they differ from a browser's. */

import { runInNewContext } from "node:vm";

import { build } from "esbuild";
import { WebSocket } from "ws";

/** It has no setters, and resolves a relative URL by appending it to the base. */
class NativeUrl {
  #url;

  constructor(url, base) {
    const isRelative = base !== undefined && !/^https?:/.test(url);
    const text = isRelative ? `${String(base).replace(/\/$/, "")}/${url.replace(/^\//, "")}` : url;
    if (text.includes("/../")) throw new Error(`the server would receive ${text}`);
    this.#url = new URL(text);
    for (const name of ["href", "origin", "pathname", "searchParams"]) {
      Object.defineProperty(this, name, { get: () => this.#url[name] });
    }
  }

  toString() {
    return this.href;
  }
}

/** Its signal has no `reason` and no `throwIfAborted`. */
class NativeAbortController {
  signal = Object.assign(new EventTarget(), { aborted: false });

  abort() {
    if (this.signal.aborted) return;
    this.signal.aborted = true;
    this.signal.dispatchEvent(new Event("abort"));
  }
}

/** It has no `body`, waits for the whole response, and implements `no-store` with a parameter. */
async function nativeFetch(input, { signal: _, cache, ...init } = {}) {
  const url = new URL(String(input));
  const isUncached = ["no-store", "no-cache"].includes(cache);
  if (isUncached && (init.method ?? "GET") === "GET") url.searchParams.set("_", Date.now());
  const response = await fetch(url, init);
  const text = await response.text();
  const { ok, status, headers } = response;
  return { ok, status, headers, json: async () => JSON.parse(text) };
}

/** Loads `connect` and `createStore` into the realm. There is no `crypto` and no `document`. */
export async function loadInReactNative() {
  const { outputFiles } = await build({
    stdin: {
      contents: 'export { connect } from "./index.js"; export { createStore } from "./store.js"',
      resolveDir: new URL("../../dist", import.meta.url).pathname,
    },
    bundle: true,
    globalName: "tidings",
    write: false,
  });
  return runInNewContext(`"use strict"; var window = globalThis; ${outputFiles[0].text}; tidings`, {
    AbortController: NativeAbortController,
    URL: NativeUrl,
    fetch: nativeFetch,
    navigator: { product: "ReactNative" },
    ...{ Headers, TextEncoder, URLSearchParams, WebSocket, atob, console, performance },
    ...{ clearTimeout, queueMicrotask, setTimeout },
  });
}
