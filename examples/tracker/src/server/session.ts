"use server";

import { APIError } from "better-auth/api";
import { headers } from "next/headers";
import { redirect } from "next/navigation";
import { auth } from "./auth";

export async function signIn(form: FormData) {
  const body = { email: String(form.get("email")), password: String(form.get("password")) };
  try {
    await auth.api.signInEmail({ body });
  } catch (error) {
    if (error instanceof APIError) redirect("/sign-in?failed");
    throw error;
  }
  redirect("/");
}

export async function signOut() {
  await auth.api.signOut({ headers: await headers() });
  redirect("/sign-in");
}
