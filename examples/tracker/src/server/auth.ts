import { betterAuth } from "better-auth";
import { drizzleAdapter } from "better-auth/adapters/drizzle";
import { nextCookies } from "better-auth/next-js";
import { headers } from "next/headers";
import { redirect } from "next/navigation";
import { cache } from "react";
import { db } from "@/db";
import type { User } from "@/model";

export const auth = betterAuth({
  database: drizzleAdapter(db, { provider: "sqlite" }),
  emailAndPassword: { enabled: true, disableSignUp: true },
  telemetry: { enabled: false },
  plugins: [nextCookies()],
});

export interface SignedIn extends User {
  sessionId: string;
}

export async function userOf(headers: Headers): Promise<SignedIn | null> {
  const found = await auth.api.getSession({ headers });
  return found && { id: found.user.id, name: found.user.name, sessionId: found.session.id };
}

/** Returns the signed-in user, or redirects to the sign-in page. */
export const requireUser = cache(
  async () => (await userOf(await headers())) ?? redirect("/sign-in"),
);
