import { drizzle } from "drizzle-orm/node-postgres";
import * as schema from "./schema.ts";

declare const process: { env: { DATABASE_URL: string } };

export const db = drizzle(process.env.DATABASE_URL, { schema, casing: "snake_case" });

/** Stands in for a login library. The cookie is `session=USER.ORG`. */
export async function getSession(
  headers: Headers,
): Promise<{ userId: string; orgId: string } | null> {
  const [, userId, orgId] = /session=(\w+)\.(\w+)/.exec(headers.get("Cookie") ?? "") ?? [];
  return userId && orgId ? { userId, orgId } : null;
}
