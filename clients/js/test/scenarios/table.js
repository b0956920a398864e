/**
 * What every front end does. A scenario starts on a live page with the heading "Old title", which
 * `app.change()` turns into "New title". It can have `settings` for the page, and `appliesTo`.
 */

import assert from "node:assert/strict";

import { setVisible } from "../support/browser.js";
import { until } from "../support/clock.js";
import { INVALID } from "./application.js";
import { LIVE, NEW, OLD, STALE } from "./tab.js";

const DRAFT = "My draft";
const SIGN_OUTS = {
  "a 401": { status: 401 },
  "a redirect to the login": { status: 302, headers: { location: "/login" } },
};

export const SCENARIOS = [];

function scenario(name, run, options) {
  SCENARIOS.push({ name, run, ...options });
}

/** Changes the record, and expects the edit form to stay as it is, with the notice. */
async function expectChangeToWait({ app, tab, frontEnd }, notes = DRAFT) {
  app.change();
  await tab.keeps({ ...STALE, ...(frontEnd.morphs ? NEW : OLD), title: "Old title", notes });
}

// Refetching

scenario("a first load is live, with no warning and no refetch", async ({ app, tab }) => {
  await tab.keeps({ ...LIVE, announced: "live" });
  const refetches = app.requests.filter(({ headers }) => headers["tidings-refetch"]);
  assert.deepEqual([...tab.warnings, ...refetches.map(({ url }) => url)], []);
});

scenario(
  "a change appears, although a field has the focus",
  async ({ app, tab, page, frontEnd }) => {
    const comments = ["First comment", "Second comment"];
    await page.getByLabel("Comment").focus();
    app.change({ title: "New title", comments });
    const isReloaded = Boolean(frontEnd.onlyReloads);
    await tab.shows({ ...LIVE, ...NEW, title: "New title", comments, isReloaded });
  },
);

scenario("`notify` shows the notice, and `off` ends retries", async ({ app, tab, frontEnd }) => {
  const { tidings } = app;
  const requests = app.count(frontEnd.dataPath);
  tidings.setMode("notify");
  app.fail({ status: 500 });
  await tab.keeps({ ...STALE, ...OLD });
  await tab.until(() => tidings.hasReport("declined"));
  assert.equal(requests(), 0);

  tidings.setMode("live");
  await tab.until(() => tidings.hasReport("failed"));
  tidings.setMode("off");
  await tab.keeps({ state: "offline", hasNotice: false, ...OLD });
  const retries = app.count(frontEnd.dataPath);
  await tab.elapse(150_000, 30_000);
  assert.equal(retries(), 0);

  app.failure = undefined;
  tidings.setMode("live");
  await tab.shows({ ...LIVE, ...NEW });
});

scenario("a stopped refetch is repeated until its recording is `notify`", async (context) => {
  const { app, tab, frontEnd } = context;
  app.fail({ status: 503, headers: { "tidings-stopped": "halt" } });
  await tab.until(() => app.requests.some(({ headers }) => headers["tidings-record"] === "halt"));
  app.tidings.setMode("notify", "halt");
  await tab.keeps({ ...STALE, ...OLD });
  const requests = app.count(frontEnd.dataPath);
  await tab.elapse(150_000, 30_000);
  assert.equal(requests(), 0);

  app.failure = undefined;
  app.tidings.setMode("live", "halt");
  await tab.shows({ ...LIVE, ...NEW });
});

scenario("a 429 is repeated only after its Retry-After", async ({ app, tab, frontEnd }) => {
  const requests = app.count(frontEnd.dataPath);
  await tab.pauseClock();
  app.fail({ status: 429, headers: { "retry-after": "120" } });
  await tab.until(requests, "a refetch");
  await tab.elapse(20_000);
  assert.equal(requests(), 1);
  app.failure = undefined;
  await tab.elapse(100_000, 20_000);
  await tab.shows({ ...LIVE, ...NEW });
});

scenario(
  "refetches that change nothing slow down, and are reported",
  async ({ app, tab, frontEnd }) => {
    const requests = app.count(frontEnd.dataPath);
    await tab.pauseClock();
    app.tidings.isAlwaysSignalling = true;
    app.change({});
    await tab.until(() => requests() >= 3);
    await tab.elapse(60_000);
    // A minute has about 25 refetches if they change the page, and otherwise about 10.
    assert.ok(requests() <= (frontEnd.hasVaryingResponses ? 28 : 12), `${requests()} requests`);
    if (!frontEnd.hasVaryingResponses) {
      await tab.until(() => app.tidings.unchanged.length >= requests(), "each is reported");
    }
    await tab.shows({ ...LIVE, ...OLD, isReloaded: false });
  },
);

scenario(
  "a draft ends that slowdown, so that a conflict is found in time",
  async ({ app, tab, frontEnd }) => {
    await tab.pauseClock();
    app.tidings.isAlwaysSignalling = true;
    app.change({});
    await tab.elapse(120_000, 4000);
    const requests = app.count(frontEnd.dataPath);
    await tab.type("Notes", DRAFT);
    // At one in 30 s, these would take longer than `until` advances the clock.
    await tab.until(() => requests() >= 5);
  },
  { appliesTo: ({ morphs }) => morphs },
);

scenario("an outage of the application keeps the content, and ends", async ({ app, tab }) => {
  app.fail({ status: 502 });
  await tab.keeps({ ...OLD, state: "offline", announced: "offline" });
  app.failure = undefined;
  await tab.shows({ ...LIVE, ...NEW, announced: "live" });
});

scenario("an outage of Tidings keeps the content, and ends", async ({ app, tab }) => {
  app.tidings.setReachable(false);
  await tab.keeps({ ...OLD, state: "offline", announced: "offline" });
  app.change();
  app.tidings.setReachable(true);
  await tab.shows({ ...LIVE, ...NEW, announced: "live" });
});

for (const [name, failure] of Object.entries(SIGN_OUTS)) {
  scenario(`${name} removes the data from the screen`, async ({ app, tab }) => {
    app.fail(failure);
    await tab.shows({ comments: [], notes: undefined });
  });
}

scenario("a hidden tab waits", async ({ app, tab, page, frontEnd }) => {
  const requests = app.count(frontEnd.dataPath);
  await setVisible(page, false);
  app.change();
  await tab.keeps(OLD);
  assert.equal(requests(), 0);
  await setVisible(page, true);
  await tab.shows({ ...LIVE, ...NEW });
});

scenario("a write in flight postpones the refetch", async ({ app, tab, frontEnd }) => {
  const requests = app.count(frontEnd.dataPath);
  const writes = app.count("/unrelated");
  const release = app.hold("/unrelated");
  await tab.pauseClock();
  await tab.press("Like");
  await until(writes, "the write arrives");
  app.change();
  await tab.elapse(4000, 250);
  assert.equal(requests(), 0);
  release();
  await tab.shows({ ...LIVE, ...NEW });
});

scenario(
  "a change appears during a series of downloads",
  async ({ app, tab, page }) => {
    await page.evaluate(() => setInterval(() => dispatchEvent(new Event("beforeunload")), 1000));
    await tab.elapse(2000);
    app.change();
    await tab.shows(NEW);
  },
  { appliesTo: ({ morphs }) => morphs },
);

// Forms

scenario(
  "an untouched form that copied its data once becomes current",
  async ({ app, tab }) => {
    app.change();
    await tab.shows({ ...LIVE, ...NEW, title: "New title" });
  },
  { settings: { copiesOnce: true } },
);

scenario(
  "such a form also becomes current if its reload has to wait",
  async ({ app, tab }) => {
    app.change();
    await tab.shows({ ...LIVE, ...NEW, title: "New title" });
    await tab.elapse(1000, 250);
    app.change({ title: "Third title" });
    await tab.shows({ ...LIVE, title: "Third title" });
  },
  { settings: { copiesOnce: true } },
);

const WITH_COPIED_PRICE = {
  settings: { copiesOnce: true, credentials: "omit" },
  appliesTo: ({ morphs, onlyReloads, hasNoData }) => !morphs && !onlyReloads && !hasNoData,
};

scenario(
  "a form that copied a value in another format becomes current",
  async ({ app, tab }) => {
    const comments = ["First comment", "Second comment"];
    app.change({});
    await tab.keeps(LIVE);
    app.change({ comments });
    await tab.keeps({ ...LIVE, comments, price: "$1" });
    app.change({ count: 2 });
    await tab.shows({ ...LIVE, price: "$2" });
  },
  WITH_COPIED_PRICE,
);

scenario(
  "a form's own save does not make it outdated, but a later change does",
  async ({ app, tab }) => {
    await tab.type("Notes", DRAFT);
    await tab.send("Save");
    await tab.keeps({ ...LIVE, notes: DRAFT });
    app.change({ count: 2 });
    await tab.keeps({ ...STALE, price: "$1" });
  },
  WITH_COPIED_PRICE,
);

scenario(
  "a request that has written nothing does not hide another user's change to a form",
  async ({ app, tab, page }) => {
    await tab.pauseClock();
    const body = JSON.stringify({ notes: INVALID.with200 });
    await page.evaluate((body) => fetch("/save", { method: "POST", body }).then(Boolean), body);
    app.change({ count: 2 });
    await tab.shows({ ...LIVE, price: "$2" });
  },
  WITH_COPIED_PRICE,
);

scenario(
  "a dialog that opens with data from before a refresh shows the notice until it is closed",
  async ({ app, tab }) => {
    for (const title of ["Second title", "Third title"]) {
      app.change({ title });
      await tab.keeps({ ...LIVE, heading: title });
    }
    await tab.press("Rename");
    await tab.keeps(STALE);
    await tab.press("Rename");
    await tab.shows(LIVE);
  },
  { ...WITH_COPIED_PRICE, settings: { dialog: "copy" } },
);

scenario(
  "a dialog that opens with an old checkbox or old tags shows the notice",
  async ({ app, tab }) => {
    for (const change of [{ isPublic: true }, { isPublic: false, tags: ["red", "blue"] }]) {
      const comments = [JSON.stringify(change)];
      app.change({ ...change, comments });
      await tab.keeps({ ...LIVE, comments });
      await tab.press("Rename");
      await tab.keeps(STALE);
      await tab.press("Rename");
      await tab.shows(LIVE);
    }
  },
  { ...WITH_COPIED_PRICE, settings: { dialog: "copy" } },
);

scenario(
  "a dialog that opens with current data shows no notice, also if a change was undone",
  async ({ app, tab }) => {
    for (const title of ["New title", "Old title"]) {
      app.change({ title });
      await tab.keeps({ ...LIVE, heading: title });
    }
    await tab.press("Rename");
    await tab.keeps(LIVE);
  },
  { ...WITH_COPIED_PRICE, settings: { dialog: "current" } },
);

const ENDINGS = {
  saved: (tab) => tab.send("Save"),
  reset: (tab) => tab.press("Cancel"),
  // As with a context menu, the text changes long after the click, and without a key.
  undone: (tab) => tab.type("Notes", "Old notes", { delayMs: 2000 }),
};
for (const [ending, end] of Object.entries(ENDINGS)) {
  scenario(`a change waits until the draft is ${ending}`, async (context) => {
    const { tab, frontEnd } = context;
    await tab.type("Notes", DRAFT);
    await expectChangeToWait(context);
    await tab.shows({ announced: "stale" });
    await end(tab);
    const notes = ending === "saved" ? DRAFT : "Old notes";
    if (frontEnd.onlyReloads && ending !== "reset") {
      // The page is still in use, so only its reader reloads it.
      await tab.keeps(STALE);
      await tab.press("Reload");
    }
    await tab.shows({ ...LIVE, ...NEW, title: "New title", notes });
  });
}

scenario("a form that began empty has a draft until it is sent", async ({ app, tab, frontEnd }) => {
  await tab.type("Comment", "k");
  app.change();
  await tab.keeps({ comment: "k", ...(frontEnd.morphs ? NEW : { ...OLD, ...STALE }) });
  await tab.send("Send");
  await tab.shows({ ...LIVE, ...NEW, comment: "", comments: ["First comment", "k"] });
});

for (const [name, failure] of Object.entries({ "a deletion": { status: 404 }, ...SIGN_OUTS })) {
  scenario(`a draft outlasts ${name}`, async ({ app, tab }) => {
    await tab.type("Notes", DRAFT);
    app.fail(failure);
    // A library gives up only after its own retries.
    await tab.elapse(40_000, 4000);
    await tab.keeps({ ...STALE, notes: DRAFT });
  });
}

scenario(
  "a draft outlasts a refetch that was already in flight",
  async ({ app, tab, page, frontEnd }) => {
    const requests = app.count(frontEnd.dataPath);
    const release = app.hold(frontEnd.dataPath);
    app.change();
    await tab.until(requests, "a refetch");
    await tab.type("Notes", DRAFT);
    release();
    await tab.keeps({ ...STALE, notes: DRAFT });
    assert.doesNotMatch(await page.textContent("[data-tidings-notice]"), /may have changed/);
    await tab.press("Cancel");
    await tab.shows({ ...LIVE, ...NEW });
  },
);

const TAG = '<button type="button" onclick="this.remove()">Remove tag</button>';

scenario(
  "a press outlasts a response that arrives just after it",
  async ({ app, tab, page, frontEnd }) => {
    const requests = app.count(frontEnd.dataPath);
    const release = app.hold(frontEnd.dataPath);
    await page.getByLabel("Notes").evaluate((notes, tag) => {
      notes.insertAdjacentHTML("afterend", tag);
    }, TAG);
    await tab.pauseClock();
    app.change();
    await tab.until(requests, "a refetch");
    await tab.press("Remove tag");
    release();
    // The press is still taking effect.
    await tab.elapse(200, 10);
    await tab.keeps({ ...STALE, title: "Old title" });
    await tab.press("Cancel");
    await tab.shows({ ...LIVE, ...NEW, title: "New title" });
  },
  { appliesTo: ({ morphs, onlyReloads }) => !morphs && !onlyReloads },
);

scenario("a draft outlasts the reader's return to the tab", async (context) => {
  const { tab, page } = context;
  await tab.type("Notes", DRAFT);
  await expectChangeToWait(context);
  await page.evaluate(() => {
    for (const type of ["visibilitychange", "focus", "offline", "online"])
      dispatchEvent(new Event(type));
  });
  await tab.keeps({ ...STALE, notes: DRAFT });
});

scenario("a draft outlasts a like, and the saving of another form", async (context) => {
  const { tab } = context;
  await tab.type("Notes", DRAFT);
  await tab.send("Like");
  await tab.type("Comment", "Second comment");
  await tab.send("Send");
  await expectChangeToWait(context);
});

const REFUSALS = {
  "a 422": INVALID.with422,
  "a 200 that wrote nothing": INVALID.with200,
  "a 200 with errors": INVALID.withErrors,
};
for (const [name, notes] of Object.entries(REFUSALS)) {
  scenario(`a draft outlasts ${name}`, async (context) => {
    await context.tab.type("Notes", notes);
    await context.tab.send("Save");
    await expectChangeToWait(context, notes);
  });
}

scenario(
  "the notice offers rejected text that the application's own read has removed",
  async ({ app, tab, page }) => {
    await tab.type("Notes", INVALID.with422);
    app.change({ title: "New title", isLocked: true });
    await tab.shows(STALE);
    await tab.send("Save");
    await tab.pauseClock();
    await page.evaluate(() => void globalThis.readAgain());
    // The framework must render before the clock passes the time allowed for that.
    await until(async () => {
      await tab.elapse(1, 1);
      return (await tab.screen()).heading === NEW.heading;
    });
    await tab.keeps({ ...NEW, notes: undefined, offered: INVALID.with422 });
  },
  { appliesTo: ({ canReadAgain }) => canReadAgain },
);

scenario(
  "with `drafts` off, the notice offers text that a refresh removed",
  async ({ app, tab }) => {
    await tab.type("Notes", DRAFT);
    app.change({ title: "New title", isLocked: true });
    await tab.keeps({ ...NEW, notes: undefined, offered: DRAFT });
  },
  {
    settings: { drafts: "off" },
    appliesTo: ({ morphs, onlyReloads }) => !morphs && !onlyReloads,
  },
);

scenario(
  "with `drafts` off, a morph or a reload still waits",
  async ({ app, tab }) => {
    await tab.type("Notes", DRAFT);
    app.change({ title: "New title", isLocked: true });
    await tab.keeps({ ...STALE, notes: DRAFT });
  },
  {
    settings: { drafts: "off" },
    appliesTo: ({ morphs, onlyReloads }) => morphs || onlyReloads,
  },
);

// Writes without input

const REFRESHES = { appliesTo: ({ morphs, onlyReloads }) => !morphs && !onlyReloads };

/** Makes the page send `requests` for each new heading, as a watcher would. */
async function writeOnRefresh(page, requests) {
  await page.route("**/written/*", (route) => {
    const wrote = /wrote=(\d)/.exec(route.request().url())?.[1];
    return route.fulfill({ headers: wrote ? { "tidings-wrote": wrote } : {} });
  });
  await page.evaluate((requests) => {
    const heading = () => document.querySelector("h1")?.textContent;
    let shown = heading();
    globalThis.responseCount = 0;
    globalThis.write = async () => {
      for (const [path, init] of requests) {
        fetch(path, init).finally(() => globalThis.responseCount++);
      }
    };
    new MutationObserver(() => {
      if (heading() !== shown) globalThis.write();
      shown = heading();
    }).observe(document.body, { subtree: true, childList: true, characterData: true });
  }, requests);
  return (count) => until(() => page.evaluate((count) => responseCount === count, count));
}

const SAVES = {
  "a PUT": ["/written/record", { method: "PUT" }],
  "a POST that has written": ["/written/record?wrote=1", { method: "POST" }],
};

for (const [name, request] of Object.entries(SAVES)) {
  scenario(
    `refreshes stop once one has caused ${name}`,
    async ({ app, tab, page }) => {
      const awaitResponses = await writeOnRefresh(page, [request]);
      app.change();
      await tab.shows(NEW);
      await awaitResponses(1);
      app.change({ title: "Third title" });
      await tab.keeps({ ...STALE, ...NEW });
      assert.match(tab.warnings.join(), /written\/record has followed a refresh/);
    },
    REFRESHES,
  );
}

scenario(
  "analytics after a refresh do not stop refreshes",
  async ({ app, tab, page }) => {
    const awaitResponses = await writeOnRefresh(page, [
      ["/written/event", { method: "POST" }],
      ["/written/event?wrote=1", { method: "POST", keepalive: true }],
      ["/written/preview?wrote=0", { method: "PUT" }],
      [`${app.settings.otherOrigin}/written/event`, { method: "PUT" }],
    ]);
    app.change();
    await tab.shows(NEW);
    await awaitResponses(4);
    app.change({ title: "Third title" });
    await tab.keeps({ ...LIVE, heading: "Third title" });
  },
  REFRESHES,
);

scenario(
  "refreshes resume once a write has turned out to be a heartbeat",
  async ({ app, tab, page }) => {
    const awaitResponses = await writeOnRefresh(page, [["/written/presence", { method: "PUT" }]]);
    app.change();
    await tab.shows(NEW);
    await awaitResponses(1);
    app.change({ title: "Third title" });
    for (const count of [2, 3]) {
      await tab.keeps({ ...STALE, ...NEW });
      await page.evaluate(() => globalThis.write());
      await awaitResponses(count);
    }
    await tab.shows({ ...LIVE, heading: "Third title" });
    await awaitResponses(4);
    app.change({ title: "Fourth title" });
    await tab.shows({ ...LIVE, heading: "Fourth title" });
  },
  REFRESHES,
);

// The pointer

scenario(
  "a click on a row that has moved under the pointer is ignored",
  async ({ app, tab, page }) => {
    app.change({ title: "Two rows", rows: ["Tea", "Jam"] });
    await tab.shows({ ...LIVE, heading: "Two rows" });
    await page.getByRole("button", { name: "Delete" }).first().hover();
    await tab.elapse(3000, 3000);
    app.change({ title: "New title", rows: ["Milk", "Tea", "Jam"] });
    await tab.shows({ ...LIVE, ...NEW });
    await tab.elapse(2000);
    await tab.pauseClock();
    await page.evaluate(() => {
      globalThis.clicked = [];
      document.onclick = ({ target }) => clicked.push(target.nextSibling.data);
    });
    for (const expected of [[], ["Milk"]]) {
      await page.mouse.down();
      await page.mouse.up();
      assert.deepEqual(await page.evaluate(() => clicked), expected);
      await tab.elapse(1000);
    }
    await tab.shows({ hasNotice: true });
  },
);

scenario(
  "a click just after an automatic reload is ignored, wherever the pointer was",
  async ({ app, tab, page }) => {
    app.change();
    await tab.shows({ ...LIVE, ...NEW, isReloaded: true });
    await tab.pauseClock();
    await page.evaluate(() => {
      // The fake clock has no entries.
      const startTime = performance.now();
      performance.getEntriesByType = () => [{ startTime }];
      globalThis.clickCount = 0;
      document.onclick = () => globalThis.clickCount++;
    });
    for (const expected of [0, 1]) {
      await page.getByRole("heading").click();
      assert.equal(await page.evaluate(() => clickCount), expected);
      await tab.elapse(1000);
    }
  },
  { appliesTo: ({ onlyReloads }) => onlyReloads },
);

const DETAILS = `<button onclick="details.show()">Details</button>
  <dialog id="details" data-tidings-draft="input"><input aria-label="Remark"></dialog>`;

scenario(
  "a dialog that is marked `input` is live until it has some",
  async ({ app, tab, page }) => {
    await page.evaluate((markup) => document.body.insertAdjacentHTML("beforeend", markup), DETAILS);
    await tab.press("Details");
    app.change();
    await tab.keeps({ ...LIVE, ...NEW });
    await tab.type("Remark", DRAFT);
    app.change({ title: "Third title" });
    await tab.keeps({ ...STALE, ...NEW });
  },
  { appliesTo: ({ morphs, onlyReloads }) => !morphs && !onlyReloads },
);

const QUESTION = `<li style="position: fixed; inset: 0">
  <button onclick="question.showModal()">Ask</button></li>
  <dialog id="question"><button>Yes</button><button onclick="question.close()">No</button>`;

scenario(
  "a click in a dialog acts while a response waits for that dialog",
  async ({ app, tab, page, frontEnd }) => {
    await page.evaluate((markup) => {
      document.body.insertAdjacentHTML("beforeend", markup);
      // On a touch screen, each response guards all controls.
      Object.defineProperty(navigator, "maxTouchPoints", { value: 1 });
    }, QUESTION);
    const requests = app.count(frontEnd.dataPath);
    const release = app.hold(frontEnd.dataPath);
    app.change();
    await tab.until(requests, "a refetch");
    await tab.press("Ask");
    release();
    await tab.keeps(STALE);
    // The content of a dialog can move, as when the reader unfolds a part of it.
    await page.getByRole("dialog").evaluate((dialog) => dialog.prepend(dialog.children[1]));
    await tab.press("No");
    await tab.shows({ ...LIVE, ...NEW });
  },
  { appliesTo: ({ morphs, onlyReloads }) => !morphs && !onlyReloads },
);

scenario(
  "a refetch waits for a pressed button, but not for ever",
  async ({ app, tab, page, frontEnd }) => {
    await page.getByRole("heading").hover();
    await tab.pauseClock();
    await page.mouse.down();
    const requests = app.count(frontEnd.dataPath);
    app.change();
    await until(() => app.tidings.hasReport("declined"));
    assert.equal(requests(), 0);
    await tab.shows(NEW);
  },
  { appliesTo: (frontEnd) => frontEnd.morphs },
);
