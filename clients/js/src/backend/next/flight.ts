/**
 * Finds the errors in a response of server components. React's format, Flight, is a series of rows:
 *
 *     0:{"page":"$L1"}        the root, which refers to row 1
 *     2:T5,hello              5 bytes of text, which can contain anything
 *     1:E{"digest":"123"}     the page has thrown
 *
 * A format that is not understood has no faults, so it reaches the router as it is.
 */

import { parseJson } from "../../pages/refetch/bodies.js";

/** The digests of `notFound()`, `redirect()` and the like, with which Next.js steers rendering. */
const CONTROL_FLOW = /^(NEXT_|BAILOUT_TO_CLIENT_SIDE_RENDERING)/;

interface Row {
  bytes: Uint8Array;
  /** Set if it is an error. */
  digest: string | undefined;
}

/** Separates the rows of unexpected errors from the others. */
export function splitFaults(payload: Uint8Array): { content: Uint8Array[]; faults: Uint8Array[] } {
  const rows = parseRows(payload);
  // After a sign-out, one component redirects while others throw for lack of a user.
  const isRedirect = rows.some(({ digest }) => digest?.startsWith("NEXT_REDIRECT"));
  const isFault = ({ digest }: Row) =>
    digest !== undefined && !isRedirect && !CONTROL_FLOW.test(digest);
  return {
    content: rows.filter((row) => !isFault(row)).map((row) => row.bytes),
    faults: rows.filter(isFault).map((row) => row.bytes),
  };
}

/** The rows in the document's inline scripts. */
export function documentRows(): string {
  const chunkOf = ({ text }: HTMLScriptElement) =>
    /__next_f\.push\(\[1,(".*")\]\)/s.exec(text)?.[1];
  return [...document.scripts].map((script) => parseJson(chunkOf(script) ?? "")).join("");
}

/** Replaces references such as `"$L1a"`, whose numbers differ between a document and a refresh. */
export function withoutReferences(rows: string): string {
  return rows.replace(/"\$[@FLQWh]?[\da-f]+(:[^"\\]*)?"(?=[,\]}])/g, "{}");
}

export function hasDocumentFault(): boolean {
  return splitFaults(new TextEncoder().encode(documentRows())).faults.length > 0;
}

function parseRows(payload: Uint8Array): Row[] {
  // This encoding has one character for each byte.
  const text = new TextDecoder("latin1").decode(payload);
  const head = /[^:]*:[A-Za-z]([\da-f]+),|[^\n]*\n?/y;
  const rows: Row[] = [];
  while (head.lastIndex < text.length) {
    const start = head.lastIndex;
    const [line = "", length = "0"] = head.exec(text) ?? [];
    head.lastIndex += Number.parseInt(length, 16);
    // The router cannot continue without row 0.
    const digest = /^[1-9a-f][\da-f]*:E\{"digest":"([^"]*)/.exec(line)?.[1];
    rows.push({ bytes: payload.subarray(start, head.lastIndex), digest });
  }
  return rows;
}
