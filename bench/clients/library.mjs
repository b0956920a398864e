/**
 * Usage: TIDINGS_BIN=… library.mjs [--quick]
 *
 * Measures the library, and prints each figure as a line of JSON. bench/README.md describes them.
 *
 * @typedef {{ name: string, unit: string, value: number, floor?: number, aim?: number }} Figure
 */

import { mkdir, readFile, writeFile } from "node:fs/promises";
import { Agent, request } from "node:http";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";

import { launch, skip } from "../../clients/js/test/support/browser.js";
import { LibraryServer } from "../../clients/js/test/support/library.js";
import { Prose } from "./prose.mjs";

const isQuick = process.argv.includes("--quick");
const [DOCUMENTS, EDITS, SAMPLES] = isQuick ? [1_000, 10, 30] : [50_000, 200, 500];
const VIEWERS = 1_000;
const WRITERS = 32;
const EDIT_PAUSE_MS = 100;
const DOCS = fileURLToPath(new URL("../../docs", import.meta.url));

const agent = new Agent({ keepAlive: true });
const prose = new Prose(1);

/** @param {Figure} figure */
function report(figure) {
  console.log(JSON.stringify(figure));
}

/** @param {number[]} samples */
function percentile(samples, share = 0.99) {
  return samples.toSorted((a, b) => a - b)[Math.ceil(share * samples.length) - 1];
}

/**
 * Sends a request, and returns the milliseconds until its response is complete.
 * @param {string} url
 * @param {string} [body] Makes it a PUT.
 * @returns {Promise<number>}
 */
function timed(url, body) {
  const started = performance.now();
  return new Promise((resolve, reject) => {
    const sent = request(url, { agent, method: body ? "PUT" : "GET" }, (response) => {
      if (response.statusCode >= 300) reject(new Error(`${url}: ${response.statusCode}`));
      response.resume().on("end", () => resolve(performance.now() - started));
    });
    sent.on("error", reject).end(body);
  });
}

/** Runs in the reader's page. Sets `seen` to the time at which the article has `marker`. */
function awaitArticle(marker) {
  window.seen = new Promise((resolve) => {
    const observer = new MutationObserver(() => {
      if (!document.querySelector("article").textContent.includes(marker)) return;
      observer.disconnect();
      resolve(performance.timeOrigin + performance.now());
    });
    observer.observe(document.body, { subtree: true, childList: true, characterData: true });
  });
}

/** Runs in a blank page. Sets `seen` to the time at which a bare client has fetched the change. */
async function awaitFetch(path) {
  const source = new EventSource(`/v1/watch?scope=${path}`);
  await new Promise((resolve) => source.addEventListener("beat", resolve));
  window.seen = new Promise((resolve) => {
    source.addEventListener("publish", async () => {
      await (await fetch(`/v1/documents${path}`)).text();
      resolve(performance.timeOrigin + performance.now());
      source.close();
    });
  });
}

/** Runs in the writer's page. Sends the editor's request, and returns when it started. */
async function save([path, body]) {
  const started = performance.timeOrigin + performance.now();
  await fetch(`/v1/documents${path}`, { method: "PUT", body });
  return started;
}

/** @param {LibraryServer} server */
async function measureEdits(server) {
  const { text } = await server.request("GET", "/architecture.md");
  const browser = await launch();
  try {
    const [writer, reader, bare] = await Promise.all([1, 2, 3].map(() => browser.newPage()));
    await Promise.all([writer, bare].map((page) => page.goto(`${server.url}/v1/whoami`)));
    await reader.goto(`${server.url}/library/architecture.md`);
    await reader.locator(".state.live").waitFor();
    const edit = async (page, path, marker) => {
      await sleep(EDIT_PAUSE_MS);
      const started = await writer.evaluate(save, [path, `${text}\n${marker}\n`]);
      return (await page.evaluate(() => window.seen)) - started;
    };
    const [times, floors] = [[], []];
    for (let round = 0; round < EDITS; round++) {
      const marker = `Edit ${round}.`;
      await reader.evaluate(awaitArticle, marker);
      times.push(await edit(reader, "/architecture.md", marker));
      await bare.evaluate(awaitFetch, "/bare.md");
      floors.push(await edit(bare, "/bare.md", marker));
    }
    const at = (share) => ({ value: percentile(times, share), floor: percentile(floors, share) });
    report({ name: "edit to another browser, p50", unit: "ms", ...at(0.5) });
    report({ name: "edit to another browser, p99", unit: "ms", ...at(0.99), aim: 100 });
  } finally {
    await browser.close();
  }
}

/** @param {LibraryServer} server */
async function measureViewers(server) {
  const crowd = async (path) => {
    const started = performance.now();
    await Promise.all(Array.from({ length: VIEWERS }, () => timed(server.url + path)));
    return performance.now() - started;
  };
  // The first round opens the connections.
  await crowd("/v1/documents/architecture.md");
  const floor = await crowd("/v1/documents/architecture.md");
  await server.request("POST", "/architecture.md?append", "One more line.");
  const before = await server.metric("renders_total");
  const value = await crowd("/library/architecture.md?part=main");
  const renders = (await server.metric("renders_total")) - before;
  report({ name: `renders for ${VIEWERS} viewers`, unit: "renders", value: renders, aim: 1 });
  report({ name: `serving ${VIEWERS} viewers at once`, unit: "ms", value, floor });
  agent.destroy();
}

/** @param {number} number */
function note(number) {
  const links = [1, 7, 101].map((step) => `[[note-${(number + step) % DOCUMENTS}]]`);
  const title = `Note on topic${number % 500}: ${prose.words(4)}`;
  return `# ${title}\n\n${prose.sections()}\n\n## See\n\n${links} [up](/hub.md)\n`;
}

/** @param {LibraryServer} server */
async function writeNotes(server) {
  const api = `${server.url}/v1/documents`;
  let written = 0;
  const write = async () => {
    while (written < DOCUMENTS) await timed(`${api}/notes/note-${written}.md`, note(written++));
  };
  await Promise.all([timed(`${api}/hub.md`, "# Hub"), ...Array.from({ length: WRITERS }, write)]);
}

/** @param {LibraryServer} server */
async function search(server, query) {
  const response = await fetch(`${server.url}/v1/search?q=${encodeURIComponent(query)}`);
  if (!response.ok) throw new Error(`${query}: ${await response.text()}`);
  return response.json();
}

/** @param {LibraryServer} server */
async function buildSearchIndex(server) {
  while ((await search(server, "hub")).indexing) await sleep(500);
}

/** @param {LibraryServer} server */
async function measureSearches(server) {
  const started = performance.now();
  await buildSearchIndex(server);
  const seconds = (performance.now() - started) / 1000;
  report({
    name: `building the search index of ${DOCUMENTS} documents`,
    unit: "s",
    value: seconds,
  });

  const queries = {
    "a common word": () => prose.ranked(0, 50),
    "a rare word": () => prose.ranked(5_000, 50_000),
    "a prefix": () => `${prose.ranked(1_000, 5_000).slice(0, prose.between(2, 5))}*`,
    "a phrase": () => `"${prose.words(prose.between(2, 3))}"`,
    "a question": () => `How do I ${prose.words(prose.between(4, 10))}?`,
  };
  const times = Object.fromEntries(Object.keys(queries).map((name) => [name, []]));
  for (let round = 0; round < SAMPLES; round++) {
    for (const [name, query] of Object.entries(queries)) {
      times[name].push(await timed(`${server.url}/v1/search?q=${encodeURIComponent(query())}`));
    }
  }
  const kinds = { ...times, "any kind": Object.values(times).flat() };
  for (const [kind, samples] of Object.entries(kinds)) {
    const name = `${DOCUMENTS} documents, search for ${kind}, p99`;
    report({ name, unit: "ms", value: percentile(samples), aim: 50 });
  }
}

/** @param {LibraryServer} server */
async function measureSearchableEdits(server) {
  const times = [];
  for (let round = 0; round < EDITS; round++) {
    const number = prose.between(0, DOCUMENTS - 1);
    const path = `/notes/note-${number}.md`;
    const marker = `edit${round}x`;
    const body = `${note(number)}\n${marker}\n`;
    const started = performance.now();
    await timed(`${server.url}/v1/documents${path}`, body);
    const { matches } = await search(server, marker);
    if (matches[0]?.path !== path) throw new Error(`a search missed the edit of ${path}`);
    times.push(performance.now() - started);
  }
  const name = `${DOCUMENTS} documents, edit to search result, p99`;
  report({ name, unit: "ms", value: percentile(times), aim: 1_000 });
}

/** @param {LibraryServer} server */
async function reportMemory(server, indexes) {
  const status = await readFile(`/proc/${server.pid}/status`, "utf8");
  const value = Number(status.match(/^VmRSS:\s+(\d+)/m)[1]) / 1024;
  report({ name: `${DOCUMENTS} documents, memory with ${indexes}`, unit: "MiB", value, aim: 150 });
}

/** @param {LibraryServer} server */
async function measurePages(server) {
  const [api, library] = [`${server.url}/v1/documents`, `${server.url}/library`];
  const started = performance.now();
  report({ name: "first page", unit: "ms", value: await timed(`${library}/hub.md`) });
  while ((await server.metric("indexed")) <= DOCUMENTS || (await server.metric("backlog")) > 0) {
    await sleep(50);
  }
  const seconds = (performance.now() - started) / 1000;
  report({ name: `indexing ${DOCUMENTS} documents`, unit: "s", value: seconds });

  const pages = {
    document: (n) => `${library}/notes/note-${n}.md`,
    "document that all link to": () => `${library}/hub.md`,
    folder: (n) => `${library}/notes/?after=note-${n}`,
    graph: (n) => `${library}/notes/note-${n}.md?graph`,
    search: (n) => `${library}/?part=sidebar&q=topic${n % 500}`,
    "search that all match": () => `${library}/?part=sidebar&q=note`,
  };
  const times = Object.fromEntries(Object.keys(pages).map((name) => [name, []]));
  const floors = [];
  for (let round = 0; round < SAMPLES; round++) {
    // After a write, no listing or search is shared with the previous round.
    await timed(`${api}/clock.md`, `Round ${round}`);
    const number = (round * 7919) % DOCUMENTS;
    floors.push(await timed(`${api}/notes/note-${number}.md`));
    for (const [name, url] of Object.entries(pages)) times[name].push(await timed(url(number)));
  }
  for (const [page, samples] of Object.entries(times)) {
    const [name, value] = [`${DOCUMENTS} documents, ${page}, p99`, percentile(samples)];
    report({ name, unit: "ms", value, floor: percentile(floors), aim: 50 });
  }
}

/** Imports the same files before the first search starts the index, and after it. */
async function measureImport(server) {
  const count = DOCUMENTS / 10;
  await mkdir(join(server.folder, "notes"));
  for (let number = 0; number < count; number++) {
    await writeFile(join(server.folder, "notes", `note-${number}.md`), note(number));
  }
  const seconds = async (folder) => {
    const started = performance.now();
    await server.run("import", "notes", folder, "--url", server.url);
    return (performance.now() - started) / 1000;
  };
  const floor = await seconds("/first");
  await buildSearchIndex(server);
  const value = await seconds("/second");
  report({ name: "import with the search index", unit: "s", value, floor, aim: 1.5 * floor });
}

/** @param {(server: LibraryServer) => Promise<void>} measure */
async function withServer(measure) {
  const server = await LibraryServer.start(["serve", "--dev"]);
  try {
    await measure(server);
  } finally {
    agent.destroy();
    await server.stop();
  }
}

if (skip) throw new Error(skip);
await withServer(async (server) => {
  await server.run("import", DOCS, "--url", server.url);
  await measureEdits(server);
  await measureViewers(server);
});
await withServer(measureImport);
await withServer(async (server) => {
  await writeNotes(server);
  await measureSearches(server);
  await measureSearchableEdits(server);
  await reportMemory(server, "the search index");
  await measurePages(server);
  await reportMemory(server, "the search and link indexes");
});
