/** Finds the fields and parameters whose values differ in every render. */

/** `input "NAME" of RECORD = VALUE` or `NAME=VALUE`. */
const PAIR = /(input "([^"]+)".*? = |\b([\w-]+)=)([^&\s]*)/g;

/** The least time between two fresh loads, so that a clock on the page differs between them. */
export const CLOCK_STEP_MS = 1000;

export type Mask = (line: string) => string;

function valuesByName(lines: string[]): Map<string, Set<string>> {
  const values = new Map<string, Set<string>>();
  for (const [, , field, parameter = "", value = ""] of lines.join("\n").matchAll(PAIR)) {
    const name = field ?? parameter;
    values.set(name, (values.get(name) ?? new Set<string>()).add(value));
  }
  return values;
}

/** Hides the values of each name for which two fresh loads have no value in common. */
export function tokenMask(first: string[] = [], second: string[] = []): Mask {
  const others = valuesByName(second);
  const tokens = [...valuesByName(first)]
    .filter(([name, values]) =>
      [...values].every((value) => others.get(name)?.has(value) === false),
    )
    .map(([name]) => name);
  return (line) =>
    line.replace(PAIR, (pair, prefix, field, parameter) =>
      tokens.includes(field ?? parameter) ? `${prefix}*` : pair,
    );
}
