/**
 * Records each call in a batch of tRPC as a part of the request's recording.
 *
 * It wraps the router, because a middleware cannot distinguish the first call of a batch from that
 * of a server-side caller, whose statements can belong to any call or to all of them.
 */

import { partNamer } from "../../pages/queries/parts.js";
import { currentGuard, currentScope, runInScope, type Scope } from "./context.js";
import type { Recording } from "./recording.js";
import { builtin, shared } from "./runtime.js";

/** The name of a recording with several procedures, whose combinations would fill the console. */
const BATCH_NAME = "tRPC batch";

interface ProcedureCall {
  getRawInput?: () => unknown;
}

type Procedure = (call: ProcedureCall) => unknown;

interface PromiseHooks {
  /** `parent` is the promise that is awaited. Returns a function that removes the hooks. */
  createHook(hooks: {
    init(promise: object, parent: object | undefined): void;
    settled(promise: object): void;
  }): () => void;
}

/**
 * Returns the router to give to tRPC's HTTP handler. Statements of `createContext` belong to every
 * call, and those of a server-side caller to the call that uses it.
 */
export function liveRouter<Router extends { _def: { procedures: object } }>(
  router: Router,
): Router {
  // A lazy router adds its procedures later.
  const procedures = new Proxy(router._def.procedures, {
    get(target, path) {
      const procedure: unknown = Reflect.get(target, path);
      if (typeof procedure !== "function" || typeof path !== "string") return procedure;
      return new Proxy(procedure as Procedure, {
        apply: (original, _this, [call]) => hideStop(runCall(path, original, call)),
      });
    },
  });
  return { ...router, _def: { ...router._def, procedures } };
}

/** Keeps a stopped refetch's error from `onError`. Its response is withheld anyway. */
function hideStop(result: unknown): unknown {
  const guard = currentGuard();
  if (!guard || guard.recording.respondedAt !== undefined) return result;
  return Promise.resolve(result).catch((error) => {
    if (!guard.isStopped) throw error;
  });
}

function runCall(path: string, procedure: Procedure, call: ProcedureCall): unknown {
  const scope = currentScope();
  if (!scope || scope.recording.isWritesOnly || scope.part !== undefined) return procedure(call);
  const batches = shared("batches", () => new WeakMap<Recording, Batch>());
  const batch = batches.get(scope.recording) ?? new Batch(scope, path);
  batches.set(scope.recording, batch);
  return batch.run(path, procedure, call);
}

/** The calls of one request. tRPC starts them in their order, without waiting in between. */
class Batch {
  readonly #scope: Scope;
  readonly #firstPath: string;
  readonly #namePart = partNamer();
  readonly #results: unknown[] = [];
  /** False if one call could receive what another has read, without our noticing. */
  readonly #isDivided: boolean;

  constructor(scope: Scope, path: string) {
    this.#scope = scope;
    this.#firstPath = path;
    scope.recording.name = path;
    const stopWatching = watchSharing();
    this.#isDivided = stopWatching !== undefined;
    queueMicrotask(async () => {
      if (this.#results.length > 1) await Promise.allSettled(this.#results);
      stopWatching?.();
    });
  }

  run(path: string, procedure: Procedure, call: ProcedureCall): unknown {
    const { recording } = this.#scope;
    if (path !== this.#firstPath) recording.name = BATCH_NAME;
    const part = this.#namePart(path);
    if (!this.#isDivided) return procedure(call);
    // The calls share the promise of the request's input.
    const read = call.getRawInput;
    const own = read ? { ...call, getRawInput: () => runInScope(this.#scope, read) } : call;
    const result = runInScope(part ? { recording, part } : this.#scope, () => procedure(own));
    this.#results.push(result);
    return result;
  }
}

/**
 * Merges the parts of a batch if one call awaits or resolves a promise of another, as with a user
 * that the context loads once, or a DataLoader. A connection that one hands to another counts too.
 * Returns a function that ends this, or undefined if the runtime cannot observe promises.
 */
function watchSharing(): (() => void) | undefined {
  const watch = shared("sharing", () => ({ batches: 0, stop: () => {} }));
  if (watch.batches === 0) {
    const owners = new WeakMap<object, Scope>();
    const compare = (promise: object | undefined) => {
      const owner = promise && owners.get(promise);
      const scope = owner && currentScope();
      if (!owner || scope?.recording !== owner.recording || scope.part === undefined) return;
      if (scope.part !== owner.part) owner.recording.statements.hasParts = false;
    };
    try {
      const { promiseHooks } = builtin("node:v8") as { promiseHooks: PromiseHooks };
      watch.stop = promiseHooks.createHook({
        init(promise, parent) {
          const scope = currentScope();
          if (scope?.part === undefined) return;
          owners.set(promise, scope);
          compare(parent);
        },
        settled: compare,
      });
    } catch {
      return undefined;
    }
  }
  watch.batches += 1;
  return () => {
    watch.batches -= 1;
    if (watch.batches === 0) watch.stop();
  };
}
