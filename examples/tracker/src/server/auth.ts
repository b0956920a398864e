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
  // Tidings checks every user's session from one address.
  rateLimit: { customRules: { "/get-session": false } },
  telemetry: { enabled: false },
  plugins: [nextCookies()],
});

/** Returns the signed-in user, or redirects to the sign-in page. */
export const requireUser = cache(async (): Promise<User> => {
  const session = await auth.api.getSession({ headers: await headers() });
  if (!session) redirect("/sign-in");
  return { id: session.user.id, name: session.user.name };
});
