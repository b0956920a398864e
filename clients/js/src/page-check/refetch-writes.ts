/** Asks the page's Tidings server what refetches have written. */

import type { Tab } from "./tab.js";

const TIMEOUT_MS = 10_000;

export interface RouteWrites {
  route: string;
  /** The refetches that wrote during the check. */
  refetches: number;
  /** `TABLE` or `TABLE.COLUMN`, for all of the route's refetches since the server started. */
  targets: string[];
}

interface RouteStats {
  name: string;
  writing_refetches: { total: number };
  refetch_writes: string[];
}

async function readStats(socketUrl: string): Promise<RouteStats[] | undefined> {
  try {
    const url = new URL("console/activity", socketUrl.replace(/^ws/, "http"));
    const response = await fetch(url, { signal: AbortSignal.timeout(TIMEOUT_MS) });
    return (await response.json()).routes ?? undefined;
  } catch {
    return undefined;
  }
}

export class RefetchWrites {
  #socketUrl = "";
  #before: RouteStats[] | undefined;

  /** Counts from the first call. */
  async start(tab: Tab): Promise<void> {
    if (this.#socketUrl) return;
    this.#socketUrl = (await tab.status()).socketUrl;
    this.#before = await readStats(this.#socketUrl);
  }

  /** Returns nothing if the server does not show its statistics. */
  async finish(): Promise<RouteWrites[] | undefined> {
    const after = this.#before && (await readStats(this.#socketUrl));
    return after?.flatMap(({ name, writing_refetches, refetch_writes }) => {
      const before = this.#before?.find((route) => route.name === name);
      const refetches = writing_refetches.total - (before?.writing_refetches.total ?? 0);
      return refetches > 0 ? [{ route: name, refetches, targets: refetch_writes }] : [];
    });
  }
}
