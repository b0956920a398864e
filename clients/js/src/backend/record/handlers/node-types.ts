/** The members of Node's requests and responses that the recorder uses. */

import type { Scope } from "../context.js";
import type { ResponseHeaders } from "./headers.js";

/** A request has it once a wrapper has seen it. It is undefined if no statement is wanted. */
export const SCOPE = Symbol.for("tidings.record.scope");
export const NEXT_META = Symbol.for("NextInternalRequestMeta");

type Method = (...args: unknown[]) => unknown;
type Router = { stack?: { name?: string; handle?: unknown }[] };

export interface NodeRequest {
  method?: string;
  url?: string;
  headers: Record<string, string | string[] | undefined>;
  rawHeaders?: string[];
  socket?: { server?: unknown };
  emit: Method;
  [SCOPE]?: Scope | undefined;
  [NEXT_META]?: { match?: { definition?: { pathname?: string } } };
  // Express and its middleware.
  app?: { _router?: Router; router?: Router; parent?: unknown };
  baseUrl?: string;
  originalUrl?: string;
  params?: unknown;
  route?: { path?: unknown };
  secret?: string;
  session?: {
    isChanged?: boolean;
    passport?: { user?: unknown };
    user?: unknown;
    userId?: unknown;
  };
  sessionID?: string | undefined;
  sessionStore?: unknown;
  sessionOptions?: { name?: string; secret?: string };
}

export interface NodeResponse {
  statusCode: number;
  headersSent: boolean;
  destroyed?: boolean;
  destroy?(): void;
  getHeader(name: string): unknown;
  setHeader(name: string, value: unknown): unknown;
  removeHeader(name: string): void;
  emit: Method;
  writeHead: Method;
  write: Method;
  end: Method;
}

/** Replaces a method of one object. */
export function wrap<Name extends string>(
  target: Record<Name, Method>,
  name: Name,
  replacement: (original: Method, args: unknown[]) => unknown,
): void {
  const original = target[name].bind(target);
  target[name] = (...args) => replacement(original, args);
}

/** The listeners of each observed property, by its getter. */
const observers = new WeakMap<object, (() => void)[]>();

/** Calls `onAssigned` now, and after each assignment of the property. */
export function observe<Target>(target: Target, name: keyof Target, onAssigned: () => void): void {
  onAssigned();
  const getter = Object.getOwnPropertyDescriptor(target, name)?.get;
  if (getter) {
    observers.get(getter)?.push(onAssigned);
    return;
  }
  let value = target[name];
  const get = () => value;
  const listeners = [onAssigned];
  observers.set(get, listeners);
  Object.defineProperty(target, name, {
    configurable: true,
    enumerable: target !== globalThis,
    get,
    set(assigned) {
      value = assigned;
      for (const listener of listeners) listener();
    },
  });
}

export function headersOf(response: NodeResponse): ResponseHeaders {
  const values = (name: string) => [response.getHeader(name) ?? []].flat().map(String);
  return {
    get: (name) => values(name).join(", ") || null,
    getSetCookie: () => values("Set-Cookie"),
    set: (name, value) => response.setHeader(name, value),
    append(name, value) {
      const earlier = values(name);
      response.setHeader(name, earlier.length > 0 ? earlier.concat(value) : value);
    },
    delete(name) {
      // Removing a header that is not set would keep Node from adding it, as with `Date`.
      if (response.getHeader(name) !== undefined) response.removeHeader(name);
    },
  };
}

/** Calls `listener` once, before every hook on a method, including those that are added later. */
export function beforeHooks(
  response: NodeResponse,
  name: "end" | "writeHead",
  listener: () => void,
): void {
  let isCalled = false;
  const precede =
    (method: Method) =>
    (...args: unknown[]) => {
      const isFirst = !isCalled;
      isCalled = true;
      if (isFirst) listener();
      return method.apply(response, args);
    };
  let outermost = precede(response[name]);
  Object.defineProperty(response, name, {
    configurable: true,
    get: () => outermost,
    set(hook) {
      outermost = precede(hook);
    },
  });
}
