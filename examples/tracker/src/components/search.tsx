"use client";

import { useRouter } from "next/navigation";
import { useOptimistic, useTransition } from "react";
import type { Filter } from "@/model";
import { Icon } from "./icons";

/** Keeps the search in the URL, from which the server renders the list's first page. */
export function Search({ filter }: { filter: Filter }) {
  const router = useRouter();
  const [text, setText] = useOptimistic(filter.search);
  const [isPending, startTransition] = useTransition();
  const search = (value: string) =>
    startTransition(() => {
      setText(value);
      router.replace(`/?${new URLSearchParams({ ...filter, search: value })}`);
    });
  return (
    <label className="search" aria-busy={isPending}>
      <Icon name="search" />
      <input
        type="search"
        aria-label="Search issues"
        placeholder="Search issues"
        value={text}
        onChange={(event) => search(event.target.value)}
      />
    </label>
  );
}
