"use client";

/** The part of `<Live />` that runs in the browser. */

import { usePathname, useRouter, useSearchParams } from "next/navigation";
import {
  createElement,
  type ReactElement,
  type ReactNode,
  Suspense,
  useEffect,
  useTransition,
} from "react";
import type { CommonOptions } from "../../pages/refetch/options.js";
import { LiveRouter } from "./live-router.js";
import { followPlainReads } from "./plain-reads.js";

const live = typeof document === "undefined" ? undefined : new LiveRouter();

interface BoundaryProps {
  /** That of Tidings, if the requests of client components are to be followed. */
  url: string | undefined;
  children?: ReactNode;
}

/** As a client component, it loads this module before any link can prefetch. */
export function Boundary({ url, children }: BoundaryProps): ReactElement {
  // An effect would come after those of the page, which send its first requests.
  if (live && url) followPlainReads(url);
  return createElement(Suspense, null, children);
}

interface Props extends CommonOptions {
  /** Another object each time that the server renders the layout. */
  render: { id: string | undefined };
}

export function Subscriber({ url, drafts, render }: Props): null {
  // Unlike the router, this function stays the same across navigations.
  const { refresh } = useRouter();
  const pathname = usePathname();
  const search = String(useSearchParams());
  const [isPending, startTransition] = useTransition();
  useEffect(
    () => live?.mount({ url, drafts }, () => startTransition(refresh)),
    [url, drafts, refresh],
  );
  useEffect(() => live?.noteRender(render.id), [render]);
  // biome-ignore lint/correctness/useExhaustiveDependencies: it reads the URL from `location`
  useEffect(() => live?.noteLocation(), [pathname, search]);
  useEffect(() => (isPending ? () => live?.noteRefreshEnd() : undefined), [isPending]);
  return null;
}
