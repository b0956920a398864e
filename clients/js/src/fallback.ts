/**
 * Covers what a framework's own reload leaves out: data that a component has fetched or copied once.
 *
 *     a component fetches /api/tasks when it mounts, and shows "Buy milk"
 *     a write renames the task       the refresh does not repeat that read, so we do
 *     the response has "Buy tea"     the page still shows "Buy milk", so it is out of date
 *     the reader has no state in it  it is reloaded; otherwise a notice offers that
 */

// This must wrap `fetch` before `connectPage` does.
import { isEditing } from "./editing.js";
import { watchResponses } from "./fallback/responses.js";
import { Supervisor } from "./fallback/supervisor.js";
import type { PageOptions } from "./reads/options.js";

export type FallbackOptions = Omit<PageOptions, "refresh"> & Partial<Pick<PageOptions, "refresh">>;

if (globalThis.document) watchResponses();

/**
 * Returns options for `connectPage` that also reload a page which a refresh has left out of date.
 * `refresh` becomes optional, and waits while the reader edits a form.
 */
export function withFallback(own: FallbackOptions): PageOptions {
  const options: PageOptions = {
    ...own,
    isBusy: () => Boolean(own.isBusy?.() || (own.refresh && isEditing())),
    refresh: (keys) => supervisor?.refresh(keys),
  };
  const supervisor = globalThis.document ? new Supervisor(options, own.refresh) : undefined;
  return options;
}
