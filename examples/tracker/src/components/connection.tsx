"use client";

import { createStore, TidingsProvider } from "@tidings/client/react";
import { type ReactNode, useState } from "react";
import { api } from "@/api";

/** Provides a store. Give it the user's ID as its `key`, so that users never share one. */
export function Connection({ url, children }: { url: string; children: ReactNode }) {
  const [store] = useState(() => createStore({ url, backend: "/sync", api }));
  return <TidingsProvider store={store}>{children}</TidingsProvider>;
}
