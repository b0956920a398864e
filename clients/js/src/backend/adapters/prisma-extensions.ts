/**
 * Runs a Prisma query, and refuses its updates if a query extension could change its rows.
 *
 * The page's later rows pass through no extension, and the first rows do not show what one does:
 * `if (user.role === "admin") delete user.email` leaves most of them alone. The extensions
 * therefore get a sealed result, which throws if its rows, their number or their JSON is read, or
 * if it is written. They must return that same object.
 *
 *     return query({ ...args, where })                                 accepted
 *     const rows = await query(args); log(elapsed()); return rows      accepted
 *     const rows = await query(args); check(rows.length); return rows  refused
 *     return (await query(args)).map(withoutPassword)                  refused
 *
 * A refused query runs again without the seal, and the page gets those rows as stale.
 */

import type { Row } from "../../store/rows.js";
import { ofUpdates, unsupported } from "./post.js";
import { asyncStorage, type Loader, separateIntercepted } from "./prisma-capture.js";

/** A query as Prisma passes it between its layers. */
export interface Request {
  action: string;
  model?: string;
  jsModelName?: string;
  clientMethod: string;
  args?: Row & { select?: Row; include?: Row; omit?: Row };
  /** Not empty for a call such as `findUnique().author()`. */
  dataPath?: string[];
  transaction?: unknown;
}

type Callback = (call: { args: unknown; query(args: unknown): Promise<unknown> }) => unknown;

/** The private members of a Prisma client that are read here. */
export interface Client {
  _activeProvider: string;
  _runtimeDataModel: { models: Record<string, { fields: Field[]; dbName?: string | null }> };
  _engine: { name?: string };
  _engineConfig: { inlineSchema: string };
  _extensions: {
    getAllComputedFields(model: string): Record<string, { needs: string[] }> | undefined;
    getAllQueryCallbacks(model: string, operation: string): Callback[];
  };
  _globalOmit?: Record<string, Row>;
  _originalClient: Client;
  _requestHandler: { dataloader: Loader };
  /** Runs the extensions around `_executeRequest`. */
  _request(request: Request): Promise<unknown>;
  _executeRequest(request: Request): Promise<unknown>;
  $queryRawUnsafe(sql: string, ...values: unknown[]): PromiseLike<unknown>;
}

export interface Field {
  name: string;
  kind: string;
  type: string;
  dbName?: string;
}

export interface ExtensionOptions {
  /** Accepts query extensions that read the rows. You vouch that they never withhold any part. */
  readOnlyExtensions?: boolean;
}

/** Takes the place of `_executeRequest`: it receives the query as the extensions left it. */
type Executor = (client: Client, request: Request) => Promise<unknown>;
type Hook = (client: Client, request: Request, send: Client["_request"]) => Promise<unknown>;

const HOOKED = Symbol.for("tidings.prisma.hooked");
const hooks = () => asyncStorage<Hook>("tidings.prisma.requests");

export function queryCallbacks({ _extensions }: Client, request: Request): Callback[] {
  const { jsModelName: model, action, clientMethod } = request;
  return _extensions.getAllQueryCallbacks(model ?? "$none", model ? action : clientMethod);
}

/** A query whose extensions have broken the seal. */
export class BrokenSeal extends Error {
  readonly refusal = ofUpdates(extensionRefusal());
  readonly request: Request;
  /** Runs the query as the application would. Call it outside of any interception. */
  readonly rerun: () => Promise<unknown>;

  constructor(request: Request, rerun: () => Promise<unknown>) {
    super("a query extension has read a sealed result");
    this.request = request;
    this.rerun = rerun;
  }
}

export async function runSealed(
  db: Client,
  query: PromiseLike<unknown>,
  options: ExtensionOptions,
  execute: Executor,
): Promise<unknown> {
  installHook(db);
  const seal = new Seal();
  let first: Request | undefined;
  let isSealing = false;
  const hook: Hook = async (client, request, send) => {
    separateIntercepted(client._requestHandler.dataloader);
    const callbacks = queryCallbacks(client, request);
    const isFirst = !first;
    if (!first) isSealing = callbacks.length > 0 && !options.readOnlyExtensions;
    first ??= request;
    // An extension can pass the query to another client, or run unrelated ones.
    const isRedirected = request.model !== undefined && request.model === first.model;
    if (!isFirst && !isRedirected) return send.call(client, request);
    const fields = client._runtimeDataModel.models[request.model ?? ""]?.fields ?? [];
    const close = (result: unknown) => (isSealing ? seal.close(result, fields) : result);
    // Prisma itself reads the rows after the outermost extension.
    const outermost: Callback = async ({ args, query }) => seal.open(await query(args));
    const isWrapped = isSealing && callbacks.length > 0;
    const watched = override(client, {
      _extensions: override(client._extensions, {
        getAllQueryCallbacks: () => (isWrapped ? [outermost, ...callbacks] : callbacks),
      }),
      async _executeRequest(final) {
        const result = await execute(client, final);
        return isWrapped ? close(result) : result;
      },
    });
    const result = await send.call(watched, request).catch((error) => {
      if (!isFirst || !seal.abandon(error)) throw error;
      throw new BrokenSeal(request, () => send.call(client, request));
    });
    return isFirst ? result : close(result);
  };
  return hooks().run(hook, async () => await query);
}

/** A query does not reveal its client, so the hook is on the class. Other queries bypass it. */
function installHook(db: Client): void {
  const prototype = Object.getPrototypeOf(db._originalClient);
  if (prototype[HOOKED]) return;
  const send: Client["_request"] = prototype._request;
  const storage = hooks();
  prototype[HOOKED] = true;
  prototype._request = function (this: Client, request: Request) {
    return storage.getStore()?.(this, request, send) ?? send.call(this, request);
  };
}

function override<T extends object>(base: T, members: Partial<T>): T {
  return Object.create(base, Object.getOwnPropertyDescriptors(members));
}

/** Hides one result at a time from the extensions. */
class Seal {
  #sealed: { proxy: object; result: unknown; isOpen: boolean } | undefined;
  /** Remembered, because an extension can catch the error. */
  #isBroken = false;

  /** `result` is a list of rows, one row, a count or null. */
  close(result: unknown, fields: readonly Field[]): object {
    const sealed = { proxy: {}, result, isOpen: false };
    const isList = Array.isArray(result);
    const isObject = Object(result) === result;
    const reachesRows = (key: string | symbol) =>
      isList
        ? key !== "constructor" && (key in Array.prototype || /^\d+$/.test(String(key)))
        : fields.some(({ name }) => name === key) ||
          /^_(all|avg|count|max|min|sum)$/.test(String(key)) ||
          (typeof result === "number" && (key === Symbol.toPrimitive || key in Number.prototype));
    const guard = () => {
      // An extension may keep the result, as a cache does. It must not take null for a row.
      if (sealed.isOpen && isObject) return;
      this.#isBroken = true;
      throw extensionRefusal();
    };
    const handler: ProxyHandler<object> = {
      get(target, key) {
        if (key === "toJSON" && sealed.isOpen) return () => result;
        if (key === "toJSON" || reachesRows(key) || (sealed.isOpen && !isObject)) guard();
        return Reflect.get(target, key);
      },
      has(target, key) {
        if (reachesRows(key)) guard();
        return Reflect.has(target, key);
      },
    };
    for (const trap of GUARDED_TRAPS) {
      handler[trap] = (...args: unknown[]) => {
        guard();
        return Reflect.apply(Reflect[trap], undefined, args);
      };
    }
    sealed.proxy = new Proxy(isObject ? (result as object) : {}, handler);
    this.#sealed = sealed;
    return sealed.proxy;
  }

  /** Takes what the extensions returned. */
  open(returned: unknown): unknown {
    const sealed = this.#sealed;
    // No statement ran, which the caller reports.
    if (!sealed) return returned;
    sealed.isOpen = true;
    this.#isBroken ||= returned !== sealed.proxy;
    if (this.#isBroken) throw extensionRefusal();
    return sealed.result;
  }

  /** Takes what the extensions threw, and returns true if the seal has caused it. */
  abandon(error: unknown): boolean {
    if (!this.#sealed) return false;
    this.#sealed.isOpen = true;
    // `structuredClone` and `v8.serialize` reject a proxy without calling any of its traps.
    return this.#isBroken || String(error).includes("could not be cloned");
  }
}

const GUARDED_TRAPS = [
  "defineProperty",
  "deleteProperty",
  "getOwnPropertyDescriptor",
  "ownKeys",
  "set",
] as const;

function extensionRefusal(): Error {
  return unsupported(
    "a query extension reads or changes its rows, and the page's rows would bypass it",
    "withhold fields with `omit`, and use a client without that extension; if it only reads " +
      "them, pass `readOnlyExtensions: true`",
  );
}
