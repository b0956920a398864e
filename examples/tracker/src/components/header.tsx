"use client";

import Link from "next/link";
import type { ReactNode } from "react";
import { Avatar, Icon } from "./icons";
import { useOnline } from "./workspace";

export function Header({ title, children }: { title: string; children?: ReactNode }) {
  const online = useOnline();
  return (
    <header>
      <h1>{title}</h1>
      {children}
      <div className="online">
        {online.map((user) => (
          <Avatar key={user.id} user={user} />
        ))}
        <output>{online.length > 0 ? `${online.length} online` : "Connecting…"}</output>
      </div>
      <Link href="/new" className="primary">
        <Icon name="plus" /> New issue
      </Link>
    </header>
  );
}
