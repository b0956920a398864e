/**
 * Usage: orm.mjs TEXTS TOKEN…
 *
 * Prints each figure as a line of JSON, and fails if a page differs from the database. After the
 * line `cpu`, it reads the CPU time of Postgres, in milliseconds, from its input.
 */

import { readFileSync, statSync } from "node:fs";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { countWrong, metric, openAll, Page, post } from "./orm-pages.mjs";
import * as queries from "./orm-queries.mjs";

const TEXTS = Number(process.argv[2]);
const FORMS = 30;
const FOLLOWED = [1, 2, 3, 5, 8, 13, 34, 89, 99, 100].map(queries.tenant);
const UNFOLLOWED = [4, 55].map(queries.tenant);

/** Statements with which Tidings learns what a query reads. */
const ANALYSIS = /pg_temp\._tidings_probe|: explain\b/i;

const pool = queries.db.$client;
const input = createInterface({ input: process.stdin })[Symbol.asyncIterator]();
const range = (length) => Array.from({ length }, (_, index) => index + 1);
const sum = (numbers) => numbers.reduce((total, number) => total + number, 0);
let wrongPages = 0;

function report(name, unit, value, more) {
  console.log(JSON.stringify({ name, unit, value, ...more }));
}

async function time(work) {
  const start = performance.now();
  await work();
  return performance.now() - start;
}

async function postgresCpu() {
  console.log("cpu");
  return Number((await input.next()).value);
}

/** The CPU time of Postgres for posting one of `list`. */
async function cpuPerPost(list) {
  const before = await postgresCpu();
  for (const query of list) await post(query);
  return ((await postgresCpu()) - before) / list.length;
}

/** The analysis statements that Postgres logs for posting one of `list`. */
async function analysisPerPost(list) {
  const configure = async (change) => {
    await pool.query(`alter system ${change}`);
    await pool.query("select pg_reload_conf()");
    await sleep(200);
  };
  await configure("set log_statement = 'all'");
  const start = statSync(process.env.POSTGRES_LOG).size;
  for (const query of list) await post(query);
  await configure("reset log_statement");
  const entries = `${readFileSync(process.env.POSTGRES_LOG).subarray(start)}`.split(" LOG: ");
  return entries.filter((entry) => ANALYSIS.test(entry)).length / list.length;
}

async function otherTenants() {
  const groups = [];
  for (const [name, build] of Object.entries(queries.TENANT_QUERIES)) {
    groups.push({ name, ...(await openAll(FOLLOWED.map(build))) });
  }
  const pages = groups.flatMap((group) => group.pages);
  const before = await Promise.all(groups.map((group) => group.reads()));
  const writes = UNFOLLOWED.flatMap(queries.writesOf);
  for (const write of writes) {
    await pool.query(write);
    // A response includes every earlier commit, so no read is pending or covers two commits.
    await Promise.all(pages.map((page) => post(page.query)));
  }
  for (const [index, { name, reads }] of groups.entries()) {
    const perCommit = ((await reads()) - before[index]) / writes.length;
    report(`${name}, reads per commit of another tenant`, "reads", perCommit, { aim: 0 });
  }
  wrongPages += await countWrong(pages, FOLLOWED.flatMap(queries.writesOf));
  if (pages.some((page) => page.hasEnded)) throw new Error("a subscription has ended");
}

async function longList(name, query, write) {
  const floor = await time(() => query.execute());
  let page;
  const millis = await time(async () => {
    page = await Page.open(query).catch((error) => console.error(`  ${name}: ${error.message}`));
  });
  if (page) {
    report(`${name}, first live()`, "ms", millis, { floor });
    wrongPages += await countWrong([page], [write]);
  }
  report(`${name}, refused or ended`, "results", page && !page.hasEnded ? 0 : 1, { aim: 0 });
}

async function longLists() {
  const ids = range(5_000).map((number) => 7 * number);
  const rename = `update issues set title = 'Last' where id = ${ids.at(-1)}`;
  await longList("5,000 values", queries.issuesById(ids), rename);
  const keys = range(1_000).map((project) => [project, 4 * project]);
  const promote = "update members set role = 'owner' where project_id = 1000";
  await longList("1,000 composite keys", queries.membersByKey(keys), promote);
}

async function newForms() {
  const forms = (first, project) =>
    range(FORMS).map((at) => queries.boardForm(first + at, project));
  const analysis = await analysisPerPost(forms(0, 700));
  if (analysis === 0) throw new Error("ANALYSIS does not match the analysis of a new form");
  report("new form, analysis statements", "statements", analysis);
  report("new form, Postgres CPU", "ms", await cpuPerPost(forms(FORMS, 700)), { aim: 15 });
  report("known form, Postgres CPU", "ms", await cpuPerPost(forms(FORMS, 701)));

  const texts = [];
  for (const number of range(FORMS + 1)) {
    texts.push(await queries.includedIssues(number, { gte: 9 }));
  }
  await post(texts.pop());
  report("new text, analysis statements", "statements", await analysisPerPost(texts), { aim: 0 });
}

/** An event trigger holds each analysis at its temporary function, where they can be counted. */
async function concurrentForms() {
  await post(queries.notesForm(0));
  const holder = await pool.connect();
  await holder.query(`select pg_advisory_lock(1);
    create function hold() returns event_trigger language plpgsql set lock_timeout = 0
      as 'begin perform pg_advisory_xact_lock_shared(1); end';
    create event trigger hold on ddl_command_start when tag in ('CREATE FUNCTION')
      execute function hold()`);
  const posted = Promise.all(range(4).map((number) => post(queries.notesForm(number + 1))));
  await sleep(1_000);
  const waiting = await holder.query("select from pg_locks where objid = 1 and not granted");
  await holder.query("select pg_advisory_unlock(1)");
  await posted;
  await holder.query("drop function hold cascade");
  holder.release();
  const options = { aim: 2, larger_is_better: true };
  report("of 4 new forms, analysed at once", "forms", waiting.rowCount, options);
}

/** For two seconds, the longest time from a commit to its arrival in a page of notes. */
async function longestDelay(page) {
  const end = performance.now() + 2_000;
  let longest = 0;
  while (performance.now() < end) {
    const body = `${performance.now()}`;
    const delay = await time(async () => {
      await pool.query("update notes set body = $1 where id = $2", [body, page.rows[0].id]);
      if (!(await page.until((rows) => rows[0].body === body))) wrongPages += 1;
    });
    longest = Math.max(longest, delay);
    await sleep(20);
  }
  return longest;
}

/**
 * A fifth of the texts are forms of their own, and the rest are three forms with lists of many
 * lengths. `others` are the groups of pages on other tables, starting with the notes.
 */
async function addColumn(others) {
  const { user, project } = queries.AUTHOR;
  const pages = [];
  for (const number of range(TEXTS / 5)) {
    pages.push(await Page.open(queries.boardForm(number, project)));
  }
  for (const votes of [{ gte: 9 }, { gt: 8 }, { equals: 9 }]) {
    for (const length of range((TEXTS * 4) / 15)) {
      pages.push(await Page.open(await queries.includedIssues(length, votes)));
    }
  }
  const reads = async () => sum(await Promise.all(others.map((group) => group.reads())));
  const [notes] = others[0].pages;
  report("before ADD COLUMN, longest delay on another table", "ms", await longestDelay(notes));
  const before = await reads();
  await pool.query("alter table issues add column due date");
  report("ADD COLUMN, longest delay on another table", "ms", await longestDelay(notes));
  const insert = `insert into issues (project_id, author_id, title, status, votes)
    values (${project}, ${user}, 'New', 'open', 9)`;
  wrongPages += await countWrong(pages, [insert]);
  const otherPages = others.flatMap((group) => group.pages);
  const ended = [...pages, ...otherPages].filter((page) => page.hasEnded);
  report("ADD COLUMN, subscriptions ended", "results", ended.length, { aim: 0 });
  await Promise.all(otherPages.map((page) => post(page.query)));
  report("ADD COLUMN, reads on other tables", "reads", (await reads()) - before, { aim: 0 });
}

// Only the first 100 statements have statistics of their own.
const others = [];
for (const build of [queries.notesOf, queries.projectCount]) {
  others.push(await openAll(FOLLOWED.map(({ org }) => build(org))));
}
await otherTenants();
await longLists();
await newForms();
await concurrentForms();
await addColumn(others);
wrongPages += await metric("repairs_total");
report("pages that differed from the database", "results", wrongPages, { aim: 0 });
process.exit(wrongPages === 0 ? 0 : 1);
