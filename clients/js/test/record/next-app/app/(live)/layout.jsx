import { Live } from "@tidings/client/next";
import { cookies } from "next/headers";
import Link from "next/link";
import { read } from "../../database.js";

async function switchUser() {
  "use server";
  (await cookies()).set("user", "bob");
}

export default async function Layout({ children }) {
  const user = (await cookies()).get("user")?.value ?? "ann";
  return (
    <>
      <p id="user">{await read(user)}</p>
      <Link href="/teams/2" prefetch={false}>
        second
      </Link>
      <Link href="/teams/4">fourth</Link>
      <form action={switchUser}>
        <button type="submit">switch</button>
      </form>
      <input aria-label="draft" data-tidings-draft="off" />
      {children}
      <Live />
    </>
  );
}
