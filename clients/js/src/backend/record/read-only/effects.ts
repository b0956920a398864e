/** Counts, and in a refetch stops, the writes that are no statement. */

import { environment } from "../../adapters/http.js";
import { currentScope, isInDriver, statementScope } from "../context.js";
import { hasMethods, wrapIfPresent } from "../drivers/hooks.js";
import { hasWritingMethod } from "../handlers/headers.js";
import type { Effect } from "../recording.js";
import { builtin } from "../runtime.js";
import { serverUrls } from "../settings.js";
import { stopWrite } from "./stop.js";

const OPEN_TELEMETRY = Symbol.for("opentelemetry.js.api.1");
/** OpenTelemetry and Sentry set it while they export. */
const IS_UNTRACED = Symbol.for("OpenTelemetry SDK Context Key SUPPRESS_TRACING");
const QUEUE_METHODS = ["add", "addBulk", "upsertJobScheduler"];

interface Channels {
  // biome-ignore lint/suspicious/noExplicitAny: each channel has a message of its own
  subscribe?(name: string, listener: (message: any) => void): void;
}

interface Mailer {
  use(step: "compile", plugin: (mail: unknown, done: (error?: Error) => void) => void): void;
}

/** Call it once. */
export function watchEffects(): void {
  watchRequests();
  // `next dev` starts workers of its own during requests.
  if (!environment("NEXT_RUNTIME") || environment("NODE_ENV") !== "development") watchWorkers();
}

/** Takes a transporter of Nodemailer, or a queue or flow producer of BullMQ. */
export function instrumentEffects(client: object): boolean {
  if (hasMethods(client, "sendMail", "use")) {
    (client as Mailer).use("compile", (_mail, done) => done(attempt("mail")));
    return true;
  }
  if (!hasMethods(client, "add", "addBulk", "waitUntilReady")) return false;
  for (const name of QUEUE_METHODS) {
    wrapIfPresent(client, name, (add) => (...args: unknown[]) => {
      const error = attempt("job");
      return error ? Promise.reject(error) : add.apply(client, args);
    });
  }
  return true;
}

/** Returns false if the effect is not the request's own. */
function count(effect: Effect): boolean {
  const scope = statementScope();
  if (!scope || isInDriver()) return false;
  const recording = scope.recording.guard?.recording ?? scope.recording;
  // Telemetry is sent from timers, in the context of whichever request has started them.
  if (effect === "request" && recording.respondedAt !== undefined) return false;
  recording.effects.add(effect);
  return true;
}

/** Returns the error to raise in place of the effect, if that is stopped. */
function attempt(effect: Effect): Error | undefined {
  const guard = count(effect) && statementScope()?.recording.guard;
  return guard && !guard.allows([["", `$${effect}`, ""]]) ? stopWrite(guard) : undefined;
}

function subscribe(...args: Parameters<NonNullable<Channels["subscribe"]>>): void {
  builtin<Channels>("node:diagnostics_channel")?.subscribe?.(...args);
}

function watchRequests(): void {
  subscribe("http.client.request.created", ({ request }) => {
    const error = noteRequest(request.method, "") && attempt("request");
    if (error) request.destroy(error);
  });
  // A pool of undici dispatches a waiting request in the context of another, so none is stopped.
  subscribe("undici:request:create", ({ request: { method, origin, path } }) => {
    if (noteRequest(method, `${origin}${path}`)) count("request");
  });
  const original = globalThis.fetch;
  const guarded: typeof fetch = (input, init) => {
    const { method = "GET", url = input } = Object(input);
    const error = noteRequest(init?.method ?? method, String(url)) && attempt("request");
    return error ? Promise.reject(error) : original(input, init);
  };
  // Next.js recognises its own `fetch` by its members.
  Reflect.set(globalThis, "fetch", Object.assign(guarded, original));
}

/** Returns true if an outgoing request is a write of the application. */
function noteRequest(method: string, url: string): boolean {
  if (!statementScope() || !hasWritingMethod({ method: String(method).toUpperCase() }))
    return false;
  // A handler can save through another service, and Next.js forwards some requests to itself.
  const scope = currentScope();
  if (scope) scope.recording.mayHaveHiddenWrites = true;
  const isExport = Object(globalThis)[OPEN_TELEMETRY]?.context?.active().getValue(IS_UNTRACED);
  return !isExport && !serverUrls().some((server) => url.startsWith(`${server}/v1/`));
}

function watchWorkers(): void {
  const delegate = (worker: object) => {
    // It runs module hooks, and an import that has failed is never tried again.
    if (worker.constructor.name === "InternalWorker") return undefined;
    const scope = currentScope();
    if (scope) scope.recording.hasDelegated = true;
    return attempt("worker");
  };
  subscribe("worker_threads", ({ worker }) => {
    const error = delegate(worker);
    if (!error) return;
    worker.terminate();
    queueMicrotask(() => worker.emit("error", error));
  });
  const { Worker } = Object(builtin("node:worker_threads"));
  const { ChildProcess } = Object(builtin("node:child_process"));
  for (const [prototype, name] of [
    [Worker?.prototype, "postMessage"],
    [ChildProcess?.prototype, "spawn"],
  ]) {
    wrapIfPresent<object>(
      prototype,
      name,
      (start) =>
        function (...args: unknown[]) {
          const error = delegate(this);
          if (error) throw error;
          return start.apply(this, args);
        },
    );
  }
}
