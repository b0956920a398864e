/** The page tests of each release, and those of them that fail today on purpose. */

import { fileURLToPath } from "node:url";

const reexport = (path) =>
  `export * from ${JSON.stringify(fileURLToPath(new URL(path, import.meta.url)))};`;

/** The released tests compare whole markup, in which an update now sets a mark for a moment. */
const WITHOUT_MARKS = `{
  const { setAttribute } = Element.prototype;
  Element.prototype.setAttribute = function (name, value) {
    if (name !== "data-tidings-changed") setAttribute.call(this, name, value);
  };
}`;

const compiled = (path) => reexport(`../../../clients/js/dist/pages/${path}`);

const SCRIPT = WITHOUT_MARKS + reexport("../../../clients/js/src/pages/script/main.ts");
const LOADER = reexport("../../../clients/js/src/pages/script/loader.ts");
const INTERNALS = WITHOUT_MARKS + reexport("./internals.mjs");

/** A release's helper takes a page for one at rest while a Web Lock or an `unsure` is pending. */
const TAB = {
  "clients/js/test/front-ends/tab.js": reexport("../../../clients/js/test/front-ends/tab.js"),
};

/** The folders of `src` and `dist` that the releases' tests import, and where they are today. */
export const MOVED_FOLDERS = {
  livewire: "pages/livewire",
  page: "pages/script",
  queries: "pages/queries",
  reads: "pages/reads",
  record: "backend/record",
  refetch: "pages/refetch",
};

const FILES_SINCE_0_3 = [
  "page-script",
  "page-morph",
  "page-live",
  "query-browser",
  "query-live",
  "query-swr",
  "query-tanstack",
];

const FILES_SINCE_0_4 = [
  ...FILES_SINCE_0_3,
  "page-safety",
  "page-data",
  "page-writes",
  "page-check",
  "connect-page",
  "connect-page-script",
  "editing",
  "front-ends",
  "inertia",
  "livewire",
  "query-reads",
];

/**
 * `files` omits those that test internal modules, such as `page-scheduler` and `query-socket`.
 * `modules` has a stand-in for each internal module or helper that they import, and that has changed.
 */
export const RELEASES = {
  "1bc4ffb": {
    files: FILES_SINCE_0_3,
    modules: {
      "crates/web/assets/page/main.js": SCRIPT,
      "crates/web/assets/page/view.js": INTERNALS,
      "crates/web/assets/page/edits.js": INTERNALS,
      "crates/library/assets/morph.js": INTERNALS,
    },
  },
  fe0917a: {
    files: FILES_SINCE_0_4,
    modules: {
      "clients/js/src/page/main.js": SCRIPT,
      "clients/js/src/page/loader.js": LOADER,
      "clients/js/src/page/page-view.js": INTERNALS,
      "clients/js/src/page/response.js": INTERNALS,
      "clients/js/src/page/morph/digest.js": INTERNALS,
      "clients/js/src/page/reader/input.js": INTERNALS,
      "clients/js/src/page/reader/state.js": INTERNALS,
      "clients/js/dist/page/reload-pace.js": compiled("refetch/status/reload-pace.js"),
      "clients/js/dist/refetch/failures.js": compiled("refetch/verdict.js"),
      ...TAB,
    },
  },
  "1955d2f": {
    files: [
      ...FILES_SINCE_0_4,
      "drafts",
      "page-busy",
      "page-conflicts",
      "page-repeats",
      "page-setup",
      "pointer",
      "scenarios",
    ],
    modules: TAB,
  },
};

/**
 * What `cargo xtask test released` runs, as pairs of a commit and a file: the latest release, and
 * the recipes for front ends that it has replaced.
 */
export const IN_CI = [
  ...RELEASES["1955d2f"].files.map((file) => ["1955d2f", file]),
  ["fe0917a", "front-ends"],
];

/** A `test` is named without its suites. `mayPass` marks one whose failure depends on timing. */
export const EXCEPTIONS = [
  {
    commit: "1bc4ffb",
    file: "page-morph",
    test: "a row that a script has removed returns if the response has it",
    reason: "Since 0.4.0 it returns only when it changes, so that an update undoes no filter.",
  },
  {
    commit: "1bc4ffb",
    file: "page-morph",
    test: "rows that a script has added or wrapped are never doubled or outdated",
    reason: "The rows are right, but since 0.4.0 the script's wrapper stays around them.",
  },
  {
    commit: "1bc4ffb",
    file: "page-morph",
    test: "the page's library updates what the user has not touched",
    reason: "The morph is always ours (decision 26). It calls Idiomorph's default callbacks.",
  },
  {
    commit: "1bc4ffb",
    file: "page-script",
    test: "the old subscription is held until the new one is acknowledged",
    reason: "Its scripted server counts the report of an unchanged refetch as a third recording.",
    mayPass: true,
  },
  {
    commit: "1bc4ffb",
    file: "query-browser",
    test: "TanStack Query with tRPC's link adds at most 8 KB gzipped",
    reason: "A size is no promise. Today's limits are in bundle.test.js.",
  },
  {
    commit: "fe0917a",
    file: "query-browser",
    test: "TanStack Query with tRPC's link adds at most 8 KB gzipped, and 1.5 KB on demand",
    reason: "A size is no promise. Today's limits are in bundle.test.js.",
  },
  {
    commit: "fe0917a",
    file: "page-morph",
    test: "a list that a script has narrowed stays, and a change of its rows waits",
    reason:
      "Without the loader, a page may listen to tidings:updated, so it is morphed as in 0.3.0.",
  },
  {
    commit: "fe0917a",
    file: "page-safety",
    test: "reloads become rarer while they repeat, and end if no write is known",
    reason:
      "Since 0.5.0, a page whose writes are known reloads every 20 s, and not ever more rarely.",
  },
  ...[
    "a row leaves with a menu of short items, which is no short article",
    "a row leaves with a popup, which is no short article",
    "a row leaves with a button's message, which is no short article",
    "a row leaves with an answered question, which is no short article",
    "a row leaves with a chosen item, which is no short article",
    "a row leaves an unfolded list, also with its short menu open",
  ].map((test) => ({
    commit: "fe0917a",
    file: "page-safety",
    test,
    reason: "Unfolded text of any length stays, with the notice, unless a click in it has written.",
  })),
  ...[
    "a reload counts as a refetch, keeps the scroll positions, and is not repeated soon",
    "a dialog that was cancelled without typing is no state",
  ].map((test) => ({
    commit: "fe0917a",
    file: "page-safety",
    test,
    reason: "It compares the whole Cookie header, which now also has tidings-reload-url.",
  })),
];
