/** What the recorder needs of the runtime: global values, Node's modules and an async context. */

interface Storage {
  getStore(): unknown;
  run<T>(value: unknown, work: () => T): T;
}

/** Returns the process's only instance of a value, since a bundler can load a module repeatedly. */
export function shared<Value>(name: string, create: () => Value): Value {
  const values = globalThis as unknown as Record<symbol, Value>;
  const key = Symbol.for(`tidings.record.${name}`);
  values[key] ??= create();
  return values[key];
}

/** Returns one of Node's modules, without an import that a bundler would have to resolve. */
export function builtin<Module>(name: string): Module | undefined {
  // In its edge runtime, Next.js replaces the function by one that throws.
  if ("EdgeRuntime" in globalThis) return undefined;
  return Reflect.get(globalThis, "process")?.getBuiltinModule?.(name);
}

function createStorage(): Storage {
  type Hooks = { AsyncLocalStorage?: new () => Storage };
  // The edge runtime of Next.js has the class as a global.
  const { AsyncLocalStorage } = builtin<Hooks>("node:async_hooks") ?? (globalThis as Hooks);
  if (AsyncLocalStorage) return new AsyncLocalStorage();
  // Code that a framework runs on both sides has no recording in the browser.
  if ("document" in globalThis) return { getStore: () => undefined, run: (_value, work) => work() };
  throw new Error(
    "Tidings cannot record without AsyncLocalStorage; import @tidings/client/record only on the " +
      "server, with Node.js, or with Cloudflare's `nodejs_compat` flag",
  );
}

let storage: Storage | undefined;

/** The value that `runWith` has given the running code. */
export function currentValue(): unknown {
  return asyncStorage().getStore();
}

/** Runs `work`, and everything that it starts, with `value` as its `currentValue`. */
export function runWith<T>(value: unknown, work: () => T): T {
  // The first `run` turns on Node's async hooks, which slow down every promise.
  return currentValue() === value ? work() : asyncStorage().run(value, work);
}

function asyncStorage(): Storage {
  storage ??= shared("scopes", createStorage);
  return storage;
}
