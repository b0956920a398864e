/**
 * The loader, which the application serves and which runs before the page's scripts. It observes
 * what cannot be found out later, and loads the script once Tidings is reachable.
 *
 * It blocks rendering, so it only collects. The script does the thinking.
 */

import { isDevelopment, TRACE } from "../refetch/dom.js";
import { HANDOVER_KEY, load as loadStored } from "../refetch/status/storage.js";
import { watchOwnRequests } from "./data/requests.js";
import { enter, takeStoredInput } from "./forms/stored.js";
import { watchResponses } from "./fragments/responses.js";
import { markShadowHosts } from "./safety/shadow-hosts.js";
import {
  type Batch,
  COPY,
  nodesInOrder,
  type QueryMethod,
  type Trace,
  traceSetup,
} from "./trace.js";
import { trustedPolicy } from "./trusted-types.js";

/** Each recorder replaces this literal. */
const SCRIPT_URL = "SCRIPT_URL";
const HANG_TIMEOUT_MS = 10_000;
const DELAY_MAX_MS = 10_000;
/** Bounds the memory of a page that keeps making up selectors. */
const QUERIES_MAX = 5000;
/** Bounds the memory of a page that polls while Tidings is down. */
const REQUESTS_MAX = 50;
const QUERY_METHODS: QueryMethod[] = [
  "querySelector",
  "querySelectorAll",
  "getElementById",
  "getElementsByClassName",
  "getElementsByName",
  "getElementsByTagName",
];

/** Turbo and htmx run the scripts of every body that they insert. */
const STARTED = Symbol.for("tidings.loader");

if (!(STARTED in globalThis)) {
  const trace: Trace = {
    isOn: true,
    round: 0,
    queries: {},
    listeners: new WeakMap(),
    reads: new WeakMap(),
    responses: [],
    requests: [],
  };
  Object.assign(globalThis, { [STARTED]: true, [TRACE]: trace });
  if (isDevelopment()) trace.stacks = new Map();
  // This precedes the wrappers, so that its own queries are not traced.
  copyAfterParsing(trace);
  watchResponses(trace.responses);
  watchOwnRequests(
    () => trace.isOn && (trace.requests?.length ?? REQUESTS_MAX) < REQUESTS_MAX,
    (request) => trace.requests?.push(request),
  );
  watchInput(trace);
  traceQueries(trace);
  traceReads(trace);
  traceListeners(trace);
  markShadowHosts();
  loadScript(trace);
}

function watchInput(trace: Trace): void {
  const onInput = () => {
    trace.isTouched = true;
    // An impatient click must not hide the setup that is still to come.
    if (document.readyState === "complete") trace.isOn = false;
  };
  for (const type of ["pointerdown", "keydown", "beforeinput"]) {
    addEventListener(type, onInput, true);
  }
  // Our reload can have moved the rows under a pointer or a finger. The script checks that once it arrives.
  const ignoreEarlyClick = (event: Event) => {
    if (!event.isTrusted || !loadStored<{ message: string }>(HANDOVER_KEY)?.message) return;
    sessionStorage.removeItem(HANDOVER_KEY);
    event.preventDefault();
    event.stopPropagation();
  };
  addEventListener("click", ignoreEarlyClick, true);
}

function traceQueries(trace: Trace): void {
  for (const method of QUERY_METHODS) {
    const queries = new Map<string, WeakMap<Node, number>>();
    trace.queries[method] = queries;
    for (const { prototype } of [Document, Element]) {
      const original = Reflect.get(prototype, method);
      if (!original) continue;
      const traced = function (this: Node, query: string) {
        const result = original.call(this, query);
        if (trace.isOn) {
          if (!queries.has(query) && queries.size < QUERIES_MAX) {
            queries.set(query, new WeakMap());
            trace.stacks?.set(query, new Error(query).stack);
          }
          queries.get(query)?.set(this, trace.round);
        }
        return result;
      };
      // jQuery before 3.7 uses a method only if its source says that it is native.
      traced.toString = () => `${original}`;
      Reflect.set(prototype, method, traced);
    }
  }
}

function traceReads(trace: Trace): void {
  const properties = [
    [Node, "textContent"],
    [Element, "innerHTML"],
    [HTMLElement, "innerText"],
    [HTMLInputElement, "value"],
    [HTMLSelectElement, "value"],
    [HTMLTextAreaElement, "value"],
  ] as const;
  for (const [{ prototype }, name] of properties) {
    const original = Object.getOwnPropertyDescriptor(prototype, name)?.get;
    Object.defineProperty(prototype, name, {
      get(this: Node) {
        if (trace.isOn) trace.reads.set(this, trace.round);
        return original?.call(this);
      },
    });
  }
}

function traceListeners(trace: Trace): void {
  const original = EventTarget.prototype.addEventListener;
  EventTarget.prototype.addEventListener = function (...listener) {
    if (listener[0] === "tidings:updated") trace.hasOwnSetup = true;
    if (trace.isOn) {
      const target = this ?? window;
      if (!trace.listeners.has(target)) trace.listeners.set(target, []);
      trace.listeners.get(target)?.push([trace.round, ...listener]);
    }
    return original.apply(this, listener);
  };
}

/** `first-response.ts` takes the work of scripts out of this copy again. */
function copyAfterParsing(trace: Trace): void {
  const batches: Batch[] = [];
  const find = document.querySelector.bind(document);
  const note = (records: MutationRecord[]) => {
    // This runs before each script, and so before a widget reads its field.
    for (const { selector, values } of trace.input?.controls ?? []) {
      const control = find(selector);
      const mayBeEditedAgain = trace.isTouched && control?.matches(":focus");
      if (control && !mayBeEditedAgain) enter(control, values);
    }
    const first = records[0]?.addedNodes[0] as Element;
    // A custom element runs its code as soon as the parser has added it.
    const component = first && "connectedCallback" in first ? first : null;
    batches.push([document.currentScript ?? component, records]);
  };
  const observer = new MutationObserver(note);
  if (!document.body) {
    trace.batches = batches;
    trace.restoresInput = true;
    trace.input = takeStoredInput();
    observer.observe(document, {
      subtree: true,
      childList: true,
      attributeOldValue: true,
      characterDataOldValue: true,
    });
  }
  const copy = () => {
    note(observer.takeRecords());
    observer.disconnect();
    const inert = document.implementation.createHTMLDocument();
    Reflect.set(globalThis, COPY, inert.importNode(document.documentElement, true));
    trace.nodes = nodesInOrder(document.documentElement);
  };
  // This precedes deferred scripts and DOMContentLoaded.
  if (document.readyState !== "loading") copy();
  else document.addEventListener("readystatechange", copy, { once: true });
}

function loadScript(trace: Trace): void {
  const nonce = document.currentScript?.nonce;
  const policy = trustedPolicy("tidings-loader", { createScriptURL: (url: string) => url });
  let isLoaded = false;

  function load(attempt: number): void {
    if (isLoaded) return;
    if (attempt) document.documentElement.dataset.tidings = "offline";
    const script = document.createElement("script");
    const retry = () => load(attempt + 1);
    const hangTimer = setTimeout(() => {
      script.onerror = null;
      retry();
    }, HANG_TIMEOUT_MS);
    script.onload = () => {
      isLoaded = true;
    };
    script.onerror = () => {
      clearTimeout(hangTimer);
      script.remove();
      setTimeout(retry, Math.min(1000 * 2 ** attempt, DELAY_MAX_MS) * (0.5 + Math.random() / 2));
    };
    if (nonce) script.nonce = nonce;
    // A browser would queue a request for the same URL behind the one that hangs.
    script.src = policy.createScriptURL(SCRIPT_URL + (attempt ? `?attempt=${attempt}` : ""));
    document.head.append(script);
  }

  const start = () => {
    traceSetup(trace);
    setTimeout(load, 0, 0);
  };
  // A script that is added earlier would delay the `load` event while Tidings hangs.
  if (document.readyState === "complete") start();
  else addEventListener("load", start, { once: true });
}
