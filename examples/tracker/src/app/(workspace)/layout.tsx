import type { ReactNode } from "react";
import { Connection } from "@/components/connection";
import { Sidebar } from "@/components/sidebar";
import { Workspace } from "@/components/workspace";
import { db } from "@/db";
import { requireUser } from "@/server/auth";
import { api, sync } from "@/server/sync";

export default async function WorkspaceLayout({ children }: { children: ReactNode }) {
  const user = await requireUser();
  const me = { id: user.id, name: user.name };
  const users = await db.query.user.findMany({ columns: { id: true, name: true } });
  const labels = await db.query.labels.findMany();
  return (
    <Connection key={me.id} url={process.env.TIDINGS_URL ?? "http://127.0.0.1:8080"}>
      <Workspace team={{ me, users, labels }}>
        <Sidebar counts={await sync.preload(api.statusCounts, {}, user)} />
        <main>{children}</main>
      </Workspace>
    </Connection>
  );
}
