import { drizzle } from "drizzle-orm/libsql";
import * as schema from "./schema";

/** One setting names the database for both the application and Tidings. */
const url = (process.env.TIDINGS_DATABASE_URL ?? "sqlite:tracker.db").replace(/^sqlite:/, "file:");

export const db = drizzle({ connection: { url, timeout: 5000 }, schema, casing: "snake_case" });
