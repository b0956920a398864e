/** The little that a recorder must know of a statement's text. The server does the analysis. */

export type Dialect = "postgres" | "sqlite";

const COMMENT = String.raw`--[^\n]*|/\*[^]*?\*/`;
const IDENTIFIER = { postgres: '"[^"]*"', sqlite: '"[^"]*"|`[^`]*`|\\[[^\\]]*\\]' };
const DOLLAR_QUOTED = String.raw`\$(?<tag>[a-z_]\w*|)\$[^]*?\$\k<tag>\$`;
const STRING = {
  postgres: String.raw`\be'[^'\\]*(?:(?:\\[^]|'')[^'\\]*)*'|(?:'[^']*')+|${DOLLAR_QUOTED}`,
  sqlite: String.raw`(?:\bx)?(?:'[^']*')+`,
};

/** Returns a pattern whose first group matches `code` outside comments, strings and names. */
export function codePattern(dialect: Dialect, code: string): RegExp {
  return new RegExp(`(${code})|${COMMENT}|${IDENTIFIER[dialect]}|${STRING[dialect]}`, "gi");
}

function byDialect(code: string): Record<Dialect, RegExp> {
  return { postgres: codePattern("postgres", code), sqlite: codePattern("sqlite", code) };
}

const SEMICOLON = byDialect(";");
const NUMBER_OR_PLACEHOLDER = byDialect(String.raw`[$?]\d+|\?|\b\d[\d.]*\b`);
const LEADING = new RegExp(String.raw`^(?:[\s(]|${COMMENT})*`);
const CONTROL = new RegExp(
  "^(?:abort|analyze|attach|begin|close|commit|deallocate|detach|discard|end|fetch|listen|lock|" +
    "move|notify|pragma|release|reset|rollback|savepoint|set|show|start|unlisten|vacuum)\\b",
  "i",
);

/** Returns the statements of a script, without empty ones. */
export function split(sql: string, dialect: Dialect): string[] {
  const statements: string[] = [];
  let start = 0;
  if (sql.includes(";")) {
    for (const token of sql.matchAll(SEMICOLON[dialect])) {
      if (!token[1]) continue;
      statements.push(sql.slice(start, token.index));
      start = token.index + 1;
    }
  }
  statements.push(sql.slice(start));
  return statements.filter((statement) => fromKeyword(statement) !== "");
}

/** Removes the comments and brackets before a statement's first keyword. */
export function fromKeyword(statement: string): string {
  return statement.replace(LEADING, "");
}

/** True if a statement returns nothing from a table, as `BEGIN` and `SET` do. */
export function isControl(statement: string): boolean {
  return CONTROL.test(fromKeyword(statement));
}

/** True if a statement certainly does not write, so that its values can be sent. */
export function isRead(statement: string): boolean {
  const text = fromKeyword(statement);
  if (/^(?:select|table|values)\b/i.test(text)) return true;
  return /^with\b/i.test(text) && !/\b(?:insert|update|delete|merge|replace\s+into)\s/i.test(text);
}

/**
 * Keeps a statement's tables and columns, and drops its values, lists and comments.
 *
 *     select * from users where name = 'Ann' and id in (1, 2, $1)
 *     select * from users where name = $1 and id in ($2)
 */
export function outline(sql: string, dialect: Dialect): string {
  // No driver accepts the character NUL in SQL, so it can mark the values.
  const marked = sql.replace(NUMBER_OR_PLACEHOLDER[dialect], (token) => {
    if (/^["`[]/.test(token)) return token;
    return /^[-/]/.test(token) ? " " : "\0";
  });
  let number = 0;
  return marked
    .replace(/\0(?:\s*,\s*\0)+/g, "\0")
    .replace(/\(\0\)(?:\s*,\s*\(\0\))+/g, "(\0)")
    .replaceAll("\0", () => (dialect === "sqlite" ? "?" : `$${++number}`));
}
