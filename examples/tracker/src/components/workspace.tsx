"use client";

/** Provides the store, the team and who is online to the pages of a signed-in user. */

import { createStore, TidingsProvider, useChannel } from "@tidings/client/react";
import { usePathname } from "next/navigation";
import { createContext, type ReactNode, use, useState } from "react";
import type { Label, User } from "@/model";

interface Team {
  me: User;
  users: User[];
  labels: Label[];
}

/** A user who is online, and the paths that their tabs show. */
interface Visitor extends User {
  paths: unknown[];
}

const TeamContext = createContext<Team | undefined>(undefined);
const OnlineContext = createContext<Visitor[]>([]);

export function Workspace(props: { url: string; team: Team; children: ReactNode }) {
  const [store] = useState(() => createStore({ url: onPageHost(props.url) }));
  return (
    <TidingsProvider store={store}>
      <TeamContext value={props.team}>
        <Presence>{props.children}</Presence>
      </TeamContext>
    </TidingsProvider>
  );
}

/** The browser sends the login's cookie only to the page's host, which may be `localhost`. */
function onPageHost(url: string): string {
  return typeof location === "undefined" ? url : url.replace("127.0.0.1", location.hostname);
}

function Presence({ children }: { children: ReactNode }) {
  const { members } = useChannel("workspace", {}, { meta: usePathname() });
  // The server sets `actor` from the login, so a page cannot appear as another user.
  const visitors = useTeam().users.map((user) => ({
    ...user,
    paths: members.filter(({ actor }) => actor === user.id).map(({ meta }) => meta),
  }));
  const online = visitors.filter(({ paths }) => paths.length > 0);
  return <OnlineContext value={online}>{children}</OnlineContext>;
}

export function useTeam(): Team {
  const team = use(TeamContext);
  if (!team) throw new Error("useTeam needs a Workspace above it");
  return team;
}

export function useOnline(): Visitor[] {
  return use(OnlineContext);
}
