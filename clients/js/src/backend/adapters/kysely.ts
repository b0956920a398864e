/** Makes a Kysely query live. Import this only in a backend. */

import {
  CamelCasePlugin,
  type Compilable,
  type CompiledQuery,
  DefaultQueryExecutor,
  type Kysely,
  type KyselyPlugin,
  ParseJSONResultsPlugin,
  type QueryExecutor,
} from "kysely";
import type { Decoder } from "../../store/live/decoder.js";
import { decode } from "../../store/live/mapping.js";
import type { LiveQuery } from "../../store/live/query.js";
import type { Row } from "../../store/rows.js";
import {
  type Connection,
  chain,
  driverNames,
  gateOf,
  postFrom,
  withMapping,
} from "./connection.js";
import { driverDecoder, isSame } from "./driver.js";
import { fallBack } from "./fallback.js";
import { connectionOf } from "./kysely-connection.js";
import {
  type Gate,
  type LiveOptions,
  ofUpdates,
  type Posted,
  refusal,
  unsupported,
  type While,
} from "./post.js";
import { createSync } from "./sync/define.js";
import { type KyselyTypes, kyselyOrm } from "./sync/kysely.js";
import type { Sync, SyncOptions, User } from "./sync/types.js";

export { Refusal } from "./sync/errors.js";
export type { LiveOptions, LiveQuery };

/** Defines queries and mutations that a page calls by name. */
export function defineSync<Tables, U extends User, Context = unknown>(
  options: SyncOptions<Kysely<Tables>, U, Context>,
): Sync<KyselyTypes<Tables>, U, Context> {
  return createSync(kyselyOrm(options.db), (query, own) => live(query as Compilable, own), options);
}

/** Takes `db.selectFrom()…`, without `execute()`, and returns JSON for the page's `useQuery`. */
export async function live<R>(
  query: Compilable<R>,
  given: LiveOptions & While<Compilable>,
): Promise<LiveQuery<R>> {
  const { compiled, executor } = compile(query);
  const { sql, parameters } = compiled;
  const connection = connectionOf(executor);
  const gate = given?.while === undefined ? undefined : await compileGate(given.while);
  const options = { ...given, gate };
  try {
    const posted = await postFrom(connection, sql, parameters, options);
    return withMapping(posted, await rowDecoder(connection, executor, compiled, posted));
  } catch (error) {
    const read = async () => (await executor.executeQuery(compiled)).rows;
    return fallBack(error, [sql, parameters], options, read);
  }
}

function compileGate(query: Compilable): Promise<Gate> {
  const { compiled, executor } = compile(query);
  const read = async () => (await executor.executeQuery(compiled)).rows;
  return gateOf(connectionOf(executor), compiled.sql, compiled.parameters, read);
}

async function rowDecoder(
  connection: Connection,
  executor: QueryExecutor,
  compiled: CompiledQuery,
  posted: Posted,
): Promise<Decoder> {
  const names = await driverNames(connection, compiled.sql, compiled.parameters, posted.columns);
  const parsesJson = executor.plugins.some((plugin) => plugin instanceof ParseJSONResultsPlugin);
  let object: Record<string, Decoder> = {};
  for (const [position, column] of posted.columns.entries()) {
    const isJsonText = parsesJson && connection.dialect === "sqlite" && column.type === "json";
    const decoder = isJsonText ? "stringify" : await driverDecoder(connection, column);
    object[names[position] as string] = chain(position, decoder);
  }
  const steps: Decoder[] = [];
  for (const plugin of executor.plugins) {
    if (isCamelCase(plugin) && plugin.opt.maintainNestedObjectKeys) {
      object = (await transform(plugin, compiled, object)) as typeof object;
    } else {
      steps.push(await pluginDecoder(plugin, compiled, names));
    }
  }
  return chain({ object }, ...steps);
}

/**
 * A builder keeps its executor, which has the connection and the plugins, in a private field.
 * `compile()` calls it synchronously, so no other query can see the replaced method.
 */
function compile(query: Compilable): { compiled: CompiledQuery; executor: QueryExecutor } {
  const { prototype } = DefaultQueryExecutor;
  const { compileQuery } = prototype;
  const executors: QueryExecutor[] = [];
  prototype.compileQuery = function (...args) {
    executors.push(this);
    return compileQuery.apply(this, args);
  };
  try {
    const compiled = "isSelectQueryBuilder" in Object(query) && query.compile();
    const executor = executors.at(-1);
    if (compiled && executor) return { compiled, executor };
  } finally {
    prototype.compileQuery = compileQuery;
  }
  throw refusal(
    "it is not a select builder of the installed Kysely",
    "pass db.selectFrom()… without execute(), and load Kysely with import, not require",
  );
}

async function pluginDecoder(
  plugin: KyselyPlugin,
  compiled: CompiledQuery,
  names: string[],
): Promise<Decoder> {
  if (plugin.constructor === ParseJSONResultsPlugin) {
    const options = Object.values(Reflect.get(plugin, "options") ?? {});
    if (options.every((option) => typeof option !== "function")) return "parseNested";
  } else if (isCamelCase(plugin)) {
    const sample = Object.fromEntries(names.map((name) => [name, [{ A_B: 1, _a__b_1: 2 }]]));
    const renamed = await transform(plugin, compiled, sample);
    if (isSame(renamed, decode("camelCaseKeys", sample))) return "camelCaseKeys";
  } else if (await ignoresRows(plugin, compiled)) {
    return [];
  }
  throw ofUpdates(
    unsupported(
      `the plugin ${plugin.constructor.name} changes rows with code that cannot run in the page`,
      "build this query on db.withoutPlugins(), and convert the values in the page",
    ),
  );
}

/** A subclass can rename in any way. */
function isCamelCase(plugin: KyselyPlugin): plugin is CamelCasePlugin {
  return plugin.constructor === CamelCasePlugin;
}

async function transform(
  plugin: KyselyPlugin,
  { queryId }: CompiledQuery,
  row: Row,
): Promise<unknown> {
  return (await plugin.transformResult({ queryId, result: { rows: [row] } })).rows[0];
}

/** True for a plugin that changes only the SQL, such as that of `withSchema`. */
async function ignoresRows(plugin: KyselyPlugin, { queryId }: CompiledQuery): Promise<boolean> {
  let isRead = false;
  const rows = new Proxy([], {
    get(target, key) {
      isRead = true;
      return Reflect.get(target, key);
    },
    set(target, key, value) {
      isRead = true;
      return Reflect.set(target, key, value);
    },
    ownKeys(target) {
      isRead = true;
      return Reflect.ownKeys(target);
    },
  });
  const result = await plugin.transformResult({ queryId, result: { rows } });
  return result.rows === rows && !isRead;
}
