/**
 * The names that the manual's samples use without defining them. In a `.d.ts` file, `skipLibCheck`
 * would turn a misspelt type into `any`.
 */

import type { Client } from "@tidings/client";
import type * as drizzle from "@tidings/client/drizzle";
import type * as react from "@tidings/client/react";
import type * as record from "@tidings/client/record";
import type * as orm from "drizzle-orm";
import type { NodePgDatabase } from "drizzle-orm/node-postgres";
import type { ReactNode } from "react";
import type * as tables from "./schema.js";

type Issue = typeof tables.issues.$inferSelect;

declare global {
  // Imports that a fragment leaves out.
  const createStore: typeof react.createStore;
  const useChannel: typeof react.useChannel;
  const useMutation: typeof react.useMutation;
  const useMutationQueue: typeof react.useMutationQueue;
  const usePages: typeof react.usePages;
  const useQuery: typeof react.useQuery;
  const live: typeof drizzle.live;
  const liveHandler: typeof record.liveHandler;
  const and: typeof orm.and;
  const desc: typeof orm.desc;
  const eq: typeof orm.eq;
  const exists: typeof orm.exists;
  const sql: typeof orm.sql;
  const betterAuth: typeof import("better-auth").betterAuth;

  // The page.
  const url: string;
  const client: Client;
  const room: ReturnType<Client["channel"]>;
  const draft: { id: string };
  const text: string;
  const store: import("@tidings/client/persist").OfflineStore;
  const queryClient: import("@tanstack/react-query").QueryClient;
  const props: { first: react.LiveQuery<Issue>; team: number; text: string };
  const searchBox: HTMLInputElement;
  const moreButton: HTMLButtonElement;
  const auth0: { getTokenSilently(): Promise<string> };
  const Turbo: { visit(url: string, options: { action: "replace" }): void };
  function List(props: { issues: react.PreloadedQuery }): ReactNode;
  function getToken(): Promise<string | null>;
  function signOut(): Promise<void>;
  function render(rows: readonly react.Row[]): void;
  function show(data: string): void;
  function loadRows(): void;
  function setUp(element: Element): void;
  interface DocumentEventMap {
    "tidings:refetch": CustomEvent<{ url: string; reason: string }>;
    "tidings:updated": CustomEvent<{ added: Element[]; changed: Element[] }>;
  }

  // A page of a Laravel application.
  const Pusher: typeof import("pusher-js").default;
  class Echo {
    constructor(options: import("pusher-js").Options & { broadcaster: "pusher"; key: string });
    private(channel: string): EchoChannel;
  }
  interface EchoChannel {
    subscribed(callback: () => void): this;
    listen(event: string, callback: () => void): this;
  }
  interface Window {
    Echo: Echo;
  }
  interface ImportMeta {
    // biome-ignore lint/suspicious/noExplicitAny: These are Vite's own types.
    env: Record<string, any>;
  }
  function loadOrder(): void;

  // The backend.
  const db: NodePgDatabase<typeof tables>;
  const schema: typeof tables;
  const issues: typeof tables.issues;
  const members: typeof tables.members;
  const id: string;
  const user: { id: string };
  const session: { user: typeof user };
  const sharedLoader: { load(id: string): Promise<typeof user> };
  // biome-ignore lint/suspicious/noExplicitAny: Express has no types of its own.
  const app: any;
  function requireSession(): Promise<typeof session>;
  function issuePage(range: react.PageRange & { text?: string }): Promise<react.LiveQuery<Issue>>;

  // The shapes of SvelteKit's and React Router's types.
  type Handle = (input: { event: Request; resolve(event: Request): Response }) => unknown;
  type MiddlewareFunction = (args: { request: Request }, next: () => Promise<Response>) => unknown;
}
