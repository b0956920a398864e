/**
 * What the loader observes before the script arrives, and hands over to it.
 *
 * The application serves the loader and Tidings serves the script, so they can be of different
 * releases. Members can be added to `Trace`, but none may change its meaning.
 */

import { SETUP_MS } from "../refetch/delays.js";
import { TRACE } from "../refetch/dom.js";
import type { SentRequest } from "./data/requests.js";
import type { StoredInput } from "./forms/stored.js";

/** Holds a copy of `<html>` from the end of parsing. Loaders without a trace provide it too. */
export const COPY = Symbol.for("tidings.copy");

export type QueryMethod =
  | "querySelector"
  | "querySelectorAll"
  | "getElementById"
  | "getElementsByClassName"
  | "getElementsByName"
  | "getElementsByTagName";

export type Listener = [round: number, ...Parameters<EventTarget["addEventListener"]>];
/** The mutations that were reported together, and the script or custom element that ran. */
export type Batch = [author: Element | null, records: MutationRecord[]];

export interface Trace {
  /** True while the page's scripts are setting it up. Only then are their calls noted. */
  isOn: boolean;
  /** Increases with each update, to tell the calls that it has caused. */
  round: number;
  /** By method and argument: the nodes on which it was called, each with the latest round. */
  queries: Partial<Record<QueryMethod, Map<string, WeakMap<Node, number>>>>;
  listeners: WeakMap<EventTarget, Listener[]>;
  /** The nodes whose text or value a script has read, each with the latest round. */
  reads: WeakMap<Node, number>;
  /** The events with which Turbo and htmx have announced responses. */
  responses: Event[];
  /** What scripts have requested during the setup. Unset once the script collects that itself. */
  requests?: SentRequest[] | undefined;
  /** True if the page listens to `tidings:updated`. */
  hasOwnSetup?: boolean;
  /** True after the reader's first input. */
  isTouched?: boolean;
  /** The mutations until the copy was made. Unset if the loader ran after `<body>` had begun. */
  batches?: Batch[];
  /** The nodes from which the copy was made, in tree order. */
  nodes?: Node[];
  /** The stack of the first query with each argument. Set only in development. */
  stacks?: Map<string, string | undefined>;
  /** True if the loader runs early enough to enter the reader's fields again after a reload. */
  restoresInput?: boolean;
  /** What it has entered. */
  input?: StoredInput | undefined;
}

export function currentTrace(): Trace | undefined {
  return Reflect.get(globalThis, TRACE);
}

let setupTimer = 0;

/** Notes what scripts do from now on, until their setup is over or the reader acts. */
export function traceSetup(trace = currentTrace()): void {
  if (!trace) return;
  trace.isOn = true;
  clearTimeout(setupTimer);
  setupTimer = setTimeout(() => {
    trace.isOn = false;
  }, SETUP_MS);
}

/** Traces the calls that follow apart from the earlier ones. */
export function beginRound(): void {
  const trace = currentTrace();
  if (trace) trace.round++;
  traceSetup();
}

export function nodesInOrder(root: Node): Node[] {
  const nodes = [root];
  const walker = document.createTreeWalker(root);
  while (walker.nextNode()) nodes.push(walker.currentNode);
  return nodes;
}
