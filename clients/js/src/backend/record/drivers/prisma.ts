/**
 * Gives each of Prisma's statements to the request that caused it.
 *
 * Prisma collects the operations of one tick, merges equal `findUnique`s, and runs all of them in
 * the context of the first:
 *
 *     request 1   user.findUnique({ id: 1 })    schedules the tick
 *     request 2   user.findUnique({ id: 2 })
 *     request 1   SELECT … WHERE id IN (1, 2)   request 2 has recorded nothing
 *
 * So operations merge only within a scope, and run in it. The adapter's driver then records them.
 * If there is no such driver, as with the native engine, their models are recorded instead.
 *
 * This hooks in below all extensions, and at the prototype, because an extension for read replicas
 * passes operations to clients of its own.
 */

import { runInDriver, runInScope, type Scope, statementScope } from "../context.js";
import { shared } from "../runtime.js";
import { changesIdentity, DescriptionCache, INSPECTION } from "../sessions.js";
import { type Description, instrumentation } from "../statements.js";
import { warnOnce } from "../warnings.js";
import { checkWrites, type EndWrite, record, wrap } from "./hooks.js";
import { describe as describeMysql, INSPECTION as MYSQL_INSPECTION } from "./mysql.js";
import { noteOperation, type Operation, rowsOf } from "./prisma-models.js";
import type { Schema } from "./prisma-schema.js";
import { inspectSqlite, type Rows } from "./sqlite.js";

interface Request {
  protocolQuery: Operation;
  transaction?: { kind: string };
}

interface RequestHandler {
  client: Prisma;
  dataloader: { options: object };
}

export interface Prisma {
  _activeProvider: string;
  _engine: { name?: string };
  _engineConfig: { adapter?: object; inlineSchema?: string };
  _originalClient: Prisma;
  _requestHandler: RequestHandler;
  _runtimeDataModel: Pick<Schema, "models">;
  $connect(): Promise<void>;
  $queryRawUnsafe(sql: string): Promise<Rows>;
}

/** Instruments a driver, or returns false if it is not supported. */
type InstrumentDriver = (driver: unknown) => boolean;

const scopes = shared("prisma.scopes", () => new WeakMap<Request, Scope>());
const caches = shared("prisma.descriptions", () => new WeakMap<RequestHandler, DescriptionCache>());
/** Whether the driver records, for each adapter that has connected since it was instrumented. */
const adapters = shared("prisma.adapters", () => new WeakMap<object, boolean>());

export function instrumentPrisma(client: Prisma, instrumentDriver: InstrumentDriver): void {
  instrumentation().hasPrisma = true;
  prepare(client._requestHandler, instrumentDriver);
  wrap<Prisma>(
    Object.getPrototypeOf(client._originalClient),
    "$connect",
    (connect) =>
      function () {
        prepare(this._requestHandler, instrumentDriver);
        return connect.call(this);
      },
  );
  wrap<RequestHandler>(
    Object.getPrototypeOf(client._requestHandler),
    "request",
    (send) =>
      function (request: Request) {
        const cache = prepare(this, instrumentDriver);
        const scope = statementScope();
        if (!scope) return send.call(this, request);
        scopes.set(request, scope);
        let counts: Parameters<EndWrite>[0] = [];
        // The first operation is the one that connects the adapter.
        const finish = scope.recording.statements.defer(() => {
          if (isRecordedByDriver(this.client)) return;
          recordModels(this.client, cache, request, scope)?.(counts);
        });
        const onResult = (result: unknown) => {
          counts = [rowsOf(request.protocolQuery, result)];
          return result;
        };
        const onError = (error: unknown) => {
          counts = "failed";
          throw error;
        };
        return send.call(this, request).then(onResult, onError).finally(finish);
      },
  );
}

function prepare(handler: RequestHandler, instrumentDriver: InstrumentDriver): DescriptionCache {
  const known = caches.get(handler);
  if (known) return known;
  const cache = new DescriptionCache();
  caches.set(handler, cache);
  separateScopes(handler);
  // In the scope of the first operation, the calls of a batch would seem to share their results.
  wrap(handler.dataloader, "dispatchBatches", (dispatch) => () => {
    return runInScope(undefined, () => dispatch.call(handler.dataloader));
  });
  const factory = adapterOf(handler.client);
  if (factory) {
    wrap(factory, "connect", (connect) => async () => {
      const adapter = await connect.call(factory);
      adapters.set(factory, instrumentDriver(adapter.client));
      return adapter;
    });
  }
  return cache;
}

function separateScopes(handler: RequestHandler): void {
  const loader = handler.dataloader.options;
  wrap(loader, "batchBy", (batchBy) => (request: Request) => {
    const key = batchBy.call(loader, request);
    const scope = scopes.get(request);
    // The operations of `$transaction([…])` must stay together.
    if (!key || !scope || request.transaction?.kind === "batch") return key;
    return JSON.stringify([key, scope.recording.id, scope.part]);
  });
  wrap(loader, "singleLoader", (load) => (request: Request) => {
    return runOperations(handler.client, [request], () => load.call(loader, request));
  });
  wrap(loader, "batchLoader", (load) => (requests: [Request, ...Request[]]) => {
    return runOperations(handler.client, requests, () => load.call(loader, requests));
  });
}

/** Runs operations in their scope. If no driver can stop a refetch's writes, it goes by models. */
function runOperations(client: Prisma, requests: [Request, ...Request[]], run: () => unknown) {
  const scope = scopes.get(requests[0]);
  if (!scope?.recording.guard) return runInDriver(scope, run);
  return runInDriver(scope, async () => {
    const factory = adapterOf(client);
    if (factory && !adapters.has(factory)) await client.$connect();
    for (const { protocolQuery } of isRecordedByDriver(client) ? [] : requests) {
      noteOperation(protocolQuery, schemaOf(client), (script) => void checkWrites(scope, script));
    }
    return run();
  });
}

/** The engines in Rust call an adapter outside the context of the operation. */
function adapterOf(client: Prisma): object | undefined {
  return client._engine.name === "ClientEngine" ? client._engineConfig.adapter : undefined;
}

function isRecordedByDriver(client: Prisma): boolean {
  const factory = adapterOf(client);
  if (factory && !adapters.has(factory)) {
    warnOnce(
      "Prisma's adapter has not connected since instrument() was called, so its queries are " +
        "followed by their models; call instrument() before the first query or $connect()",
    );
  }
  return factory !== undefined && adapters.get(factory) === true;
}

function recordModels(
  client: Prisma,
  cache: DescriptionCache,
  request: Request,
  scope: Scope,
): EndWrite | undefined {
  const provider = client._activeProvider;
  const run = (sql: string) => runInScope(undefined, async () => client.$queryRawUnsafe(sql));
  const inspect = async (): Promise<Description> => {
    if (provider === "sqlite") return inspectSqlite(run);
    if (provider === "mysql")
      return describeMysql(Object.values((await run(MYSQL_INSPECTION))[0] ?? {}));
    if (provider !== "postgresql") return { id: provider };
    const [row] = await run(INSPECTION);
    return JSON.parse(String(row?.description));
  };
  const { modelName, query } = request.protocolQuery;
  const { query: sql = "", parameters } = query.arguments ?? {};
  if (modelName === undefined && changesIdentity(String(sql), [parameters])) {
    scope.recording.statements.markIncomplete(
      "Prisma changed the role, search path or time zone where Tidings cannot inspect it",
      "use Prisma's client engine with a driver adapter",
    );
  }
  const connection = scope.recording.isWritesOnly
    ? Promise.resolve(undefined)
    : cache.get(inspect).then((members) => members && { ...members, approximate: true });
  return noteOperation(request.protocolQuery, schemaOf(client), (script) =>
    record(scope, { ...script, hasRun: true, describe: () => connection }),
  );
}

function schemaOf(client: Prisma): Schema {
  const provider = client._activeProvider;
  return {
    dialect: provider === "sqlite" || provider === "mysql" ? provider : "postgres",
    models: client._runtimeDataModel.models,
    source: client._engineConfig.inlineSchema ?? "",
  };
}
