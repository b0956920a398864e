/** Decides what is wrong with a query, from its last five minutes. */

import { count, duration, percent, plural } from "./format.js";

/** Fewer reads than this say little about a query, and cost little. */
const READS_MIN = 20;

/** The share of unchanged reads from which commits are reaching the wrong results. */
const UNCHANGED_SHARE = 0.8;

/** The mean lag that users notice. */
const LAG_SECONDS = 1;

/**
 * @typedef {object} Finding
 * @property {"failing" | "index" | "slow" | "wide" | "unchanged" | "lag"} kind
 * @property {import("./dom.js").Tone} tone
 * @property {string} title
 * @property {string} evidence
 */

/**
 * Returns the findings, causes before their effects.
 * @param {import("./api.js").Interval} recent
 * @param {import("./api.js").MissingIndex[]} missingIndexes
 */
export function findingsOf(recent, missingIndexes = []) {
  const unchanged = recent.unchanged_reads / recent.reads;
  const lag = recent.lag_sum_seconds / recent.lag_count;
  const tables = new Set(missingIndexes.map(({ table }) => `\`${table}\``));
  /** @type {(Finding | false)[]} */
  const findings = [
    recent.failures > 0 && {
      kind: "failing",
      tone: "bad",
      title: "Failing",
      evidence: `An error ended the subscriptions to ${plural(recent.failures, "result")}.`,
    },
    tables.size > 0 && {
      kind: "index",
      tone: "warning",
      title: "Missing index",
      evidence: `No index finds the rows of ${[...tables].join(" or ")} that this query needs.`,
    },
    recent.wide_commits > 0 && {
      kind: "wide",
      tone: "warning",
      title: "Reads all results",
      evidence:
        `Nearly every result was read again after ${plural(recent.wide_commits, "commit")}, ` +
        `and ${percent(unchanged)} of the reads changed nothing.`,
    },
    recent.wide_commits === 0 &&
      recent.reads >= READS_MIN &&
      unchanged >= UNCHANGED_SHARE && {
        kind: "unchanged",
        tone: "warning",
        title: "Needless reads",
        evidence: `${percent(unchanged)} of ${count(recent.reads)} reads changed nothing.`,
      },
    recent.slow_reads > 0 && {
      kind: "slow",
      tone: "warning",
      title: "Slow reads",
      evidence: `${plural(recent.slow_reads, "round")} of reads exceeded \`database.slow_read_ms\`.`,
    },
    lag >= LAG_SECONDS && {
      kind: "lag",
      tone: "warning",
      title: "Lagging",
      evidence: `Results followed a commit after ${duration(lag)} on average.`,
    },
  ];
  return findings.filter((finding) => finding !== false);
}
