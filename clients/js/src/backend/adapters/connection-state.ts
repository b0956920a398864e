/** Reads the state of the application's connection that a statement's meaning depends on. */

import type { Row } from "../../store/rows.js";
import { type ConnectionState, ofUpdates, refusal } from "./post.js";

type Run = (sql: string) => Promise<Row[]>;

export interface Inspection {
  /** The name of the Postgres database, or of the SQLite file. */
  readonly database: string | undefined;
  readonly timeZone?: string;
  readonly state: ConnectionState;
}

/** Postgres cannot list an application's own settings, so the server names those that it needs. */
const settingNames = new Set<string>();

/** A standby does not know when its primary started. */
export const POSTGRES_STATE = `select current_database()::text as database,
  current_setting('TimeZone') as zone, current_user::text as role,
  to_json(current_schemas(false))::text as path,
  (select concat(oid, '/', case when not pg_is_in_recovery()
     then extract(epoch from pg_postmaster_start_time()) end)
   from pg_database where datname = current_database()) as id`;

const POSTGRES_TEMPORARY = `select relname from pg_class where pg_my_temp_schema() <> 0
  and relnamespace = pg_my_temp_schema() and relkind in ('p', 'r', 'v')`;

/** `replaced` lists the built-in functions that the application has registered again. */
const SQLITE_STATE = `select file,
  datetime('2026-01-01', 'localtime') || ' ' || datetime('2026-07-01', 'localtime') as localtime,
  iif('a' like 'A' and not '\u00e4' like '\u00c4', 'default', 'changed') as matching,
  (select group_concat(name) from (select name from pragma_function_list
     group by name having min(builtin) < max(builtin))) as replaced,
  (select cast(json_group_array(name) as text) from sqlite_temp_master
     where type in ('table', 'view')) as temps
  from pragma_database_list where name = 'main'`;

const SQLITE_CALL = /'[^']*'|"[^"]*"|\b(\w+(?=\s*\()|(?:glob|like)\b)/g;

export async function inspectPostgres(run: Run): Promise<Inspection> {
  const names = [...settingNames].map((name) => `'${name}'`);
  const [row = {}] = await run(`${POSTGRES_STATE},
    (select coalesce(json_object_agg(name, current_setting(name, true)), '{}')::text
     from unnest(array[${names}]::text[]) as name) as settings,
    to_json(array(${POSTGRES_TEMPORARY}))::text as temps`);
  const state = {
    id: String(row.id),
    role: String(row.role),
    search_path: JSON.parse(String(row.path)),
    settings: JSON.parse(String(row.settings)),
    temporary_tables: JSON.parse(String(row.temps)),
  };
  return { database: String(row.database), timeZone: String(row.zone), state };
}

export async function inspectSqlite(run: Run, sql: string): Promise<Inspection> {
  const [row = {}] = await run(SQLITE_STATE);
  const calls = Array.from(sql.toLowerCase().matchAll(SQLITE_CALL), ([, name]) => name);
  // `pragma case_sensitive_like` registers `like` again, also when it restores the default.
  const replaced = String(row.replaced ?? "")
    .split(",")
    .filter((name) => name !== "like");
  if (row.matching === "changed") replaced.push("like");
  const called = replaced.find((name) => calls.includes(name));
  if (called) {
    const error = refusal(
      `the application's connection has changed SQLite's ${called}(), which Tidings cannot repeat`,
      called === "like" ? "use glob or instr()" : "store the value in a column",
    );
    throw ofUpdates(error);
  }
  const path = String(row.file);
  const state = {
    id: fileId(path),
    settings: { localtime: String(row.localtime) },
    temporary_tables: JSON.parse(String(row.temps)),
  };
  return { database: path.split(/[/\\]/).at(-1), state };
}

/** Returns true if `error` asks for settings that `state` lacks. The next inspection has them. */
export function learnSettings(error: unknown, state: ConnectionState): boolean {
  const detail = String(Reflect.get(Object(error), "detail"));
  const listed = /^(?:gate: )?`connection\.settings` lacks: ([\w$., ]+)$/.exec(detail)?.[1];
  const names = listed?.split(", ") ?? [];
  for (const name of names) settingNames.add(name);
  return names.some((name) => state.settings?.[name] === undefined);
}

/** Undefined if this process cannot see the file, as with a database server. */
export function fileId(path: string): string | undefined {
  try {
    const files = Reflect.get(globalThis, "process").getBuiltinModule("node:fs");
    const { dev, ino } = files.statSync(path, { bigint: true });
    return `${dev}/${ino}`;
  } catch {
    return undefined;
  }
}
