/**
 * The table in which a mutation's transaction stores its key, its result and its events. It is the
 * one that declared mutations use, and `docs/formats.md` describes it.
 */

import type { Connection } from "../connection.js";
import type { Orm } from "./types.js";

const DAY_S = 86_400;
export const RECEIPT_RETENTION_S = 7 * DAY_S;
export const OUTBOX_RETENTION_S = 365 * DAY_S;
/** One call in this many deletes up to 1,000 expired receipts. */
const EXPIRY_INTERVAL = 200;

const POSTGRES = {
  state: `select to_regnamespace('_tidings')::text as schema,
    to_regclass('_tidings.receipts_v1')::text as name`,
  create: [
    `CREATE TABLE IF NOT EXISTS _tidings.receipts_v1 (key_sha256 bytea PRIMARY KEY,
      digest text NOT NULL, response text NOT NULL, expires_at timestamptz NOT NULL)`,
    "CREATE INDEX IF NOT EXISTS receipts_v1_expires_at_idx ON _tidings.receipts_v1 (expires_at)",
  ],
  insert: `insert into _tidings.receipts_v1 as receipt
    values (sha256(convert_to($1::text, 'UTF8')), $2::text, $3::text,
      clock_timestamp() + make_interval(secs => $4::text::int))
    on conflict (key_sha256) do update set digest = receipt.digest returning digest, response`,
  complete: `update _tidings.receipts_v1 set response = $1::text
    where key_sha256 = sha256(convert_to($2::text, 'UTF8')) returning digest`,
  expire: `delete from _tidings.receipts_v1 where key_sha256 = any(array(
    select key_sha256 from _tidings.receipts_v1 where expires_at <= now()
    limit 1000 for update skip locked))`,
};

const SQLITE = {
  state:
    "select 'main' as schema, max(name) as name from sqlite_master where name = '_tidings_mutations'",
  create: [
    `CREATE TABLE IF NOT EXISTS _tidings_mutations
      (key TEXT PRIMARY KEY, digest TEXT, response TEXT, expires_at INTEGER)`,
    "CREATE INDEX IF NOT EXISTS _tidings_mutations_expiry ON _tidings_mutations (expires_at)",
  ],
  insert: `insert into _tidings_mutations values (?, ?, ?, unixepoch() + ?)
    on conflict (key) do update set digest = digest returning digest, response`,
  complete: "update _tidings_mutations set response = ? where key = ? returning digest",
  expire: `delete from _tidings_mutations where rowid in
    (select rowid from _tidings_mutations where expires_at <= unixepoch() limit 1000)`,
};

export interface Receipt {
  /** Of the call that has stored it. */
  readonly digest: string;
  /** Empty until that call completes it. */
  readonly response: string;
}

export class Receipts {
  readonly #orm: Orm;
  readonly #sql: typeof POSTGRES;
  #created: Promise<void> | undefined;
  #calls = 0;

  constructor(orm: Orm) {
    this.#orm = orm;
    this.#sql = orm.connection.dialect === "sqlite" ? SQLITE : POSTGRES;
  }

  /** Creates the table if it is missing, and keeps it small. Call it before each transaction. */
  async prepare(): Promise<void> {
    this.#created ??= this.#create();
    await this.#created;
    if (this.#calls++ % EXPIRY_INTERVAL === 0) await this.#orm.execute(this.#sql.expire);
  }

  /** After a failure, the table may be missing, as when the database has been replaced. */
  forget(): void {
    this.#created = undefined;
  }

  /** Returns the new receipt or, after waiting for its transaction, the one that `key` has. */
  async insert(
    tx: Connection,
    key: string,
    receipt: Receipt,
    retentionS: number,
  ): Promise<Receipt> {
    const params = [key, receipt.digest, receipt.response, `${retentionS}`];
    return (await tx.run(this.#sql.insert, params))[0] as unknown as Receipt;
  }

  async complete(tx: Connection, key: string, response: string): Promise<void> {
    const updated = await tx.run(this.#sql.complete, [response, key]);
    // On SQLite, an error that the mutation has caught can roll back the whole transaction.
    if (updated.length === 0) throw new Error("the mutation's transaction has been rolled back");
  }

  async #create(): Promise<void> {
    const [state] = await this.#orm.connection.run(this.#sql.state);
    if (state?.name) return;
    // Postgres checks the privilege for `IF NOT EXISTS` even if the schema exists.
    const statements = [...(state?.schema ? [] : ["CREATE SCHEMA _tidings"]), ...this.#sql.create];
    try {
      for (const sql of statements) await this.#orm.execute(sql);
    } catch (cause) {
      const fix = `run this as a role that may, and grant the table to yours: ${statements.join("; ")}`;
      throw new Error(`cannot create the table of idempotency keys; ${fix}`, { cause });
    }
  }
}
