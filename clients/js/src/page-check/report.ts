/** The result of a check, and its form for a terminal. */

import type { Difference } from "./differences.js";
import type { Action } from "./reader.js";

export type Outcome = "in place" | "reloaded" | "notice" | "unchanged";

export interface TabReport {
  outcome: Outcome;
  /** The reason that the page's script gave for a reload or a notice. */
  cause: string | undefined;
  isPassed: boolean;
  differences: Difference[];
  /** Text outside the live regions that only a fresh load has. It does not fail the check. */
  outside: string[];
  actions: Action[] | undefined;
}

export interface WriteReport {
  write: string;
  isPassed: boolean;
  /** The tab that nobody touched. */
  idle: TabReport;
  /** The tab with input, if there was any to give. */
  reader: TabReport | undefined;
  /** The tab of `tryMorph`, if the idle tab reloaded. It does not fail the check. */
  morphed: TabReport | undefined;
  /** Set with `tryMorph`, if the idle tab reloaded. */
  isReloadNeedless: boolean | undefined;
}

export interface Report {
  url: string;
  isPassed: boolean;
  writes: WriteReport[];
}

const LINES_MAX = 5;
const LINE_CHARS_MAX = 240;
const NO_EFFECT = "  no update was checked; give a write that changes what the live regions show";

function list(prefix: string, lines: string[]): string[] {
  const shown = lines.slice(0, LINES_MAX).map((line) => line.slice(0, LINE_CHARS_MAX));
  if (lines.length > LINES_MAX) shown.push(`and ${lines.length - LINES_MAX} more`);
  return shown.map((line) => `    ${prefix} ${line}`);
}

function formatTab(name: string, tab: TabReport | undefined): string[] {
  if (!tab) return [];
  return [
    `  ${name}: ${tab.outcome}${tab.cause ? ` (${tab.cause})` : ""}`,
    ...tab.differences.flatMap(({ kind, unexpected, missing }) => [
      ...list(`${kind}, unexpected:`, unexpected),
      ...list(`${kind}, missing:`, missing),
    ]),
    ...list("note, missing outside the live regions:", tab.outside),
  ];
}

export function formatReport({ url, writes }: Report): string {
  const lines = writes.flatMap((result) => [
    `${result.isPassed ? "pass" : "FAIL"} ${result.write}`,
    ...formatTab("idle tab", result.idle),
    ...(result.isPassed && result.idle.outcome === "unchanged" ? [NO_EFFECT] : []),
    ...formatTab("tab with input", result.reader),
    ...(result.reader ? [] : ["  input was not checked; give `--action` to check it"]),
    ...formatTab("forced morph (not counted)", result.morphed),
    ...(result.isReloadNeedless ? ['  data-live="morph" would have passed without a reload'] : []),
  ]);
  const passed = writes.filter((result) => result.isPassed);
  const idleCount = passed.filter((result) => result.idle.outcome === "unchanged").length;
  const caveat = idleCount > 0 ? `, but ${idleCount} changed nothing` : "";
  const summary = `${url}: ${passed.length} of ${writes.length} writes passed${caveat}`;
  return [...lines, summary].join("\n");
}
