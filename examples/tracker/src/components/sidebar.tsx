"use client";

import { type PreloadedQuery, useQuery } from "@tidings/client/react";
import Link from "next/link";
import { usePathname, useSearchParams } from "next/navigation";
import type { ReactNode } from "react";
import { STATUSES, type Status, titleOf } from "@/model";
import { signOut } from "@/server/session";
import { Avatar, Brand, Icon, StatusIcon } from "./icons";
import { useTeam } from "./workspace";

export function Sidebar({ counts }: { counts: PreloadedQuery<{ status: Status; total: number }> }) {
  const { rows } = useQuery(counts);
  const { me } = useTeam();
  const totalOf = (status: Status) => rows.find((row) => row.status === status)?.total;
  return (
    <aside className="sidebar">
      <Brand />
      <nav>
        <View view="" total={rows.reduce((sum, row) => sum + row.total, 0)}>
          <Icon name="all" />
        </View>
        <View view="mine">
          <Icon name="mine" />
        </View>
        <h2>Status</h2>
        {(Object.keys(STATUSES) as Status[]).map((status) => (
          <View key={status} view={status} total={totalOf(status)}>
            <StatusIcon status={status} />
          </View>
        ))}
      </nav>
      <form action={signOut}>
        <Avatar user={me} /> {me.name}
        <button type="submit">Sign out</button>
      </form>
    </aside>
  );
}

function View({ view, total, children }: { view: string; total?: number; children: ReactNode }) {
  const current = useSearchParams().get("view") ?? "";
  const isCurrent = usePathname() === "/" && current === view;
  return (
    <Link href={view ? `/?view=${view}` : "/"} prefetch={false} aria-current={isCurrent}>
      {children} {titleOf(view)} <small>{total || ""}</small>
    </Link>
  );
}
