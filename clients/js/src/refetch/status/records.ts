/** Compares the record that a form shows in two versions of its data. It has no I/O. */

export interface FormValues {
  /** The values of its text fields. Its record must have at least one. */
  texts: string[];
  all: string[];
}

/**
 * The form's record is the object that has the most of its values. Returns "lost" if that has fewer
 * of them afterwards, and "changed" if it differs in another member.
 */
export function compareRecord(
  form: FormValues,
  before: object[],
  after: object[],
): "lost" | "changed" | "same" {
  const old = bestMatches(form, before);
  const current = bestMatches(form, after);
  if (current.count < old.count) return "lost";
  const encoded = new Set(current.records.map(encode));
  return old.records.every((record) => encoded.has(encode(record))) ? "same" : "changed";
}

function bestMatches(
  { texts, all }: FormValues,
  records: object[],
): { count: number; records: object[] } {
  let best = { count: 0, records: [] as object[] };
  for (const record of texts.length ? records : []) {
    const members = Object.values(record).map((member) =>
      typeof member === "number" ? `${member}` : member,
    );
    if (!texts.some((text) => members.includes(text))) continue;
    const count = all.filter((value) => members.includes(value)).length;
    if (count > best.count) best = { count, records: [] };
    if (count === best.count) best.records.push(record);
  }
  return best;
}

function encode(record: object): string {
  try {
    return JSON.stringify(record, (_name, value) =>
      typeof value === "bigint" ? `${value}` : value,
    );
  } catch {
    // Records that refer to themselves count as equal.
    return "";
  }
}
