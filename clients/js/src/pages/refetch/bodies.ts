/** Decodes the bodies of requests and responses. It has no I/O. */

export function withoutTags(text: string): string {
  return text.replace(/<[^<>]*>/g, " ");
}

/** Editors can encode other letters as entities. */
export function wordsOf(text: string): string[] {
  return text.match(/[a-z\d]+/gi) ?? text.match(/\p{L}+/gu) ?? [];
}

/** The values without members of their own, each with a path such as `.tasks[0].title`. */
export function leavesOf(value: unknown, path = ""): [path: string, value: unknown][] {
  if (!isObject(value)) return [[path, value]];
  return Object.entries(value).flatMap(([name, member]) =>
    leavesOf(member, Array.isArray(value) ? `${path}[${name}]` : `${path}.${name}`),
  );
}

/** The names and values in `data`, as text. */
export function valuesOf(data: unknown): Set<string> {
  const scalars = partsOf(data).filter((part) => /string|number/.test(typeof part));
  return new Set(scalars.map((scalar) => `${scalar}`.replaceAll("\r\n", "\n").trim()));
}

/** True if a response has an `error` or `errors` that is not empty, or a failure as its `status`. */
export function reportsErrors(body: string): boolean {
  const hasErrors = ({ error, errors }: Record<string, unknown>) =>
    Object.keys(Object(errors ?? error)).length > 0;
  return Object(parseJson(body)).status >= 400 || partsOf(body).map(Object).some(hasErrors);
}

/** Everything at any depth of `data`, whose texts can in turn be JSON or a form's. */
export function partsOf(data: unknown): unknown[] {
  // A set visits what is added during the loop, and each object of a cycle once.
  const parts = new Set([data]);
  for (const part of parts) {
    if (typeof part === "string") {
      parts.add(/^[^\s"=]+=\S*$/.test(part) ? new URLSearchParams(part) : decode(part));
    } else if (part instanceof FormData || part instanceof URLSearchParams || Array.isArray(part)) {
      for (const member of part) parts.add(member);
    } else if (isObject(part) && !ArrayBuffer.isView(part)) {
      parts.add(Object.entries(part));
    }
  }
  return [...parts];
}

export function isObject(value: unknown): value is object {
  return typeof value === "object" && value !== null;
}

/** Routers stream a JSON value on each line, some with a prefix such as `P5:`. */
export function decode(body: string): unknown {
  if (!/^\s*(\w*:\w*)?[[{"]/.test(body)) return undefined;
  return parseJson(body) ?? body.split("\n").map((line) => parseJson(line.replace(/^\w+:/, "")));
}

export function parseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}
