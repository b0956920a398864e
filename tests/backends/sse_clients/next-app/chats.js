/** Stands for an application's login and database. The header `User` names the user. */

import { existsSync, readFileSync, writeFileSync } from "node:fs";

const FILE = process.env.CHATS_FILE;
const rows = existsSync(FILE) ? JSON.parse(readFileSync(FILE, "utf8")) : {};

export async function findOwnChat(request, id) {
  const key = `${request.headers.get("User")} ${id}`;
  rows[key] ??= { messages: [], streamName: null };
  const row = rows[key];
  return {
    ...row,
    /** Like SQL's `UPDATE`, it changes nothing unless the current row matches `where`. */
    async update(fields, { where = {} } = {}) {
      if (Object.entries(where).some(([column, value]) => row[column] !== value)) return;
      Object.assign(row, fields);
      writeFileSync(FILE, JSON.stringify(rows));
      if (id.startsWith("search") && fields.streamName) await search();
    },
  };
}

/** Delays a route's response, until the test ends that of the model. */
async function search() {
  const response = await fetch(process.env.OPENAI_BASE_URL, { method: "POST", body: "{}" });
  await response.text();
}
