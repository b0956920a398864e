import type { ReactNode } from "react";
import { Sidebar } from "@/components/sidebar";
import { Workspace } from "@/components/workspace";
import { db } from "@/db";
import { requireUser } from "@/server/auth";
import { statusCounts } from "@/server/queries";

export default async function WorkspaceLayout({ children }: { children: ReactNode }) {
  const me = await requireUser();
  const users = await db.query.user.findMany({ columns: { id: true, name: true } });
  const labels = await db.query.labels.findMany();
  const url = process.env.TIDINGS_URL ?? "http://127.0.0.1:8080";
  return (
    <Workspace key={me.id} url={url} team={{ me, users, labels }}>
      <Sidebar counts={await statusCounts()} />
      <main>{children}</main>
    </Workspace>
  );
}
