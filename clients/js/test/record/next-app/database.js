import { createClient } from "@libsql/client";
import { instrument } from "@tidings/client/record";

const client = instrument(createClient({ url: process.env.DATABASE_URL }));

/** Throws while a file is named after the key, so that a fault can end without a write. */
export async function read(key) {
  const { existsSync } = process.getBuiltinModule("node:fs");
  if (existsSync(`fault in ${key}`)) throw new Error(`the test has broken "${key}"`);
  const { rows } = await client.execute("select word from words where key = ?", [key]);
  return rows[0]?.word ?? "none";
}

export async function save(key, word) {
  await client.execute("insert or replace into words values (?, ?)", [key, word]);
}
