/** Keeps the server components of Next.js current. `liveServer` records their statements. */

import { headers } from "next/headers";
import { createElement, type ReactElement } from "react";
import { Boundary, Subscriber } from "./backend/next/components.js";
import { currentRecording } from "./backend/record/context.js";
import { wholeServer } from "./backend/record/handlers/node.js";
import { publicUrl } from "./backend/record/settings.js";
import { warnOnce } from "./backend/record/warnings.js";
import { type CommonOptions, checkOptions, waitsForDrafts } from "./pages/refetch/options.js";

export type LiveProps = Pick<CommonOptions, "drafts">;

/**
 * Refreshes the current route when something that its layouts, page or metadata have read changes.
 * Render it in the outermost layout that should be live. Its routes are then rendered per request.
 */
export function Live({ drafts }: LiveProps = {}): ReactElement {
  checkOptions({ url: publicUrl() || "/", drafts });
  const url = waitsForDrafts({ drafts }) && isRecorded() ? publicUrl() : undefined;
  return createElement(Boundary, { url }, createElement(CurrentRecording, { drafts }));
}

// From now on, documents are recorded. One whose request is loading this module refreshes once.
wholeServer().hasLivePages = true;

/** `register` also runs in the edge runtime, where it has no server to record. */
function isRecorded(): boolean {
  return Boolean(wholeServer().isRecorded) && !("EdgeRuntime" in globalThis);
}

async function CurrentRecording({ drafts }: LiveProps): Promise<ReactElement | null> {
  // This ends a prerender, whose ID would be stored. A `force-static` route gets no headers.
  if (!(await headers()).has("host")) return null;
  if (!isRecorded()) {
    warnOnce(
      "<Live /> has no effect; call liveServer() of @tidings/client/record in register() of " +
        "instrumentation.ts, and use the Node.js runtime",
    );
    return null;
  }
  const recording = currentRecording();
  if (recording) recording.isInPage = true;
  return createElement(Subscriber, { url: publicUrl(), drafts, render: { id: recording?.id } });
}
