/** The page check under steady writes. Pages change exactly while the reader hesitates. */

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";

import { measureDelays } from "../dist/page-check/probe/delays.js";
import { RefetchWrites } from "../dist/page-check/refetch-writes.js";
import { idleFailure } from "../dist/page-check/report.js";
import { summarize } from "../dist/page-check/steady/run.js";
import { SeededReader } from "../dist/page-check/steady/seeded-reader.js";
import { Tab } from "../dist/page-check/tab.js";
import { tokenMask } from "../dist/page-check/tokens.js";
import { formatReport } from "../dist/page-check.js";
import { table } from "./gallery/markup.js";
import { GallerySite } from "./gallery/site.js";
import { launch, skip } from "./support/browser.js";
import { until } from "./support/clock.js";
import { Tidings } from "./support/tidings.js";

const deleteForm = ({ id }) =>
  `<form method="post" action="/write"><input type="hidden" name="id" value="${id}">
    <button>Delete</button></form>`;
const LIST = (data) => table(data.rows, deleteForm);
const FORM = () => `<form method="post" action="/write"><input name="note">
  <select name="who"><option>Ada<option>Ben</select><button>Save</button></form>`;

describe("the seeded reader", { skip, concurrency: 2 }, () => {
  let browser;
  before(async () => {
    browser = await launch();
  });
  after(() => browser?.close());

  /** `act` runs a script in the page between aiming and acting. */
  async function open(context, body, allowSaves = false) {
    const site = await new GallerySite({ body }).serve(context);
    const tab = new Tab(await browser.newPage());
    context.after(() => tab.page.close());
    await tab.load(site.url, [], { watchesActions: true });
    let meanwhile;
    const clock = { now: () => 0, sleep: () => tab.page.evaluate(meanwhile) };
    const options = { url: site.url, seed: 1, allowSaves, mask: tokenMask(), clock };
    const reader = new SeededReader(tab, options);
    const act = (gesture, script = "0") => {
      meanwhile = script;
      return reader.act(gesture);
    };
    const writes = () => site.requests.filter(({ path }) => path === "/write");
    return { tab, act, writes, report: reader.report };
  }

  test("it tells wrong records from renamed ones and from dropped actions", async (context) => {
    const { act, report, writes } = await open(context, LIST);
    const rename = "for (const row of rows.rows) row.cells[0].append('\u200b')";
    for (const gesture of ["click", "tap", "key"]) await act(gesture, rename);
    const counts = { click: 1, tap: 1, key: 1 };
    assert.deepEqual(report, { counts, dropped: 0, missed: 0, wrong: [], lostInput: [] });

    const move = "rows.append(rows.rows[0])";
    await act("click", move);
    await act("tap", move);
    await act("key", "document.activeElement.form.elements.id.value = 9");
    assert.match(
      report.wrong.join(),
      /^click: aimed at button \/write id=\d.*,tap: .*,key: .*id=9/,
    );

    const drop = "(event) => { event.preventDefault(); event.stopImmediatePropagation(); }";
    await act("click", `${move}; addEventListener("click", ${drop}, true)`);
    await act("point");
    assert.deepEqual([report.wrong.length, report.dropped, writes()], [3, 1, []]);
  });

  test("it reports lost input once", async (context) => {
    const { act, report } = await open(context, FORM);
    await act("type");
    await act("select");
    await act("click", "document.forms[0].reset()");
    await act("click");
    assert.deepEqual(report.lostInput, [
      'input "note" was "draft", and is now ""',
      'select "who" was "Ben", and is now "Ada"',
    ]);
  });

  test("its own text does not make an editor another record", async (context) => {
    const { act, report } = await open(context, () => "<li><p contenteditable>Text</p></li>");
    await act("type");
    assert.deepEqual([report.counts, report.wrong], [{ type: 1 }, []]);
  });

  for (const allowSaves of [false, true]) {
    test(`a save is ${allowSaves ? "sent if allowed" : "blocked"}`, async (context) => {
      const { tab, act, report, writes } = await open(context, FORM, allowSaves);
      for (const gesture of ["type", "save", "click"]) await act(gesture);
      assert.equal(writes().length, Number(allowSaves));
      assert.deepEqual([report.counts.save, report.lostInput], [1, []]);
      assert.equal((await tab.status()).reloads, 0);
    });
  }

  test("a reload is counted, and does not let an action reach the application", async (context) => {
    const body = () => `<button onclick="fetch('/write')">Delete</button>`;
    const { tab, act, report, writes } = await open(context, body);
    await tab.page.reload();
    assert.equal((await tab.status()).reloads, 1);
    await tab.page.click("button");
    await act("click");
    assert.deepEqual([report.counts, report.dropped, writes()], [{ click: 1 }, 0, []]);
  });
});

test("a page's age runs from the first signal that it withholds, with or without a notice", () => {
  const figures = { noticeMs: 0, ageMaxMs: 0 };
  let now = 0;
  const delays = measureDelays(figures, () => now);
  const refetch = () => {
    delays.signalled();
    delays.refetched();
  };
  const state = (isStale, hasNotice) => () => delays.observe({ isStale, hasNotice });
  const events = {
    0: refetch,
    100: refetch,
    101: state(true, false),
    105: refetch,
    106: state(true, true),
    109: state(false, false),
    200: refetch,
    202: delays.shown,
  };
  for (const [time, event] of Object.entries(events)) {
    now = Number(time);
    event();
  }
  assert.deepEqual([figures.ageMaxMs, figures.noticeMs], [9, 3]);
});

test("an update is not in place if the tab reloaded, stayed stale, or was left stale", () => {
  const samples = [{ updates: 0, refetches: 0, reloads: 0, staleExits: 0, noticeMs: 0 }];
  const changes = [
    { updates: 1 },
    {},
    { updates: 2, isStale: true, noticeMs: 4 },
    { reloads: 1, isStale: false },
    { refetches: 1, staleExits: 1 },
  ];
  for (const change of changes) samples.push({ ...samples.at(-1), ...change });
  const { updates, inPlace, reloads, noticeMs } = summarize(samples);
  assert.deepEqual([updates, inPlace, reloads, noticeMs], [4, 1, 1, 4]);
});

test("a tab that nobody touches fails with a notice, or if it is over 35 s old", () => {
  assert.equal(idleFailure({ noticeMs: 0, ageMaxMs: 35_000 }), undefined);
  assert.match(idleFailure({ noticeMs: 1, ageMaxMs: 1 }), /notice/);
  assert.match(idleFailure({ noticeMs: 0, ageMaxMs: 35_001 }), /35\.0 s/);
});

test("it names what refetches have written since it started", { skip }, async (context) => {
  const server = new Tidings('[database]\nurl = "sqlite:app.db"\n[recordings]\ntables = ["*"]');
  context.after(() => server.stop());
  await server.start("create table products (id integer primary key, views integer)");
  const watch = async () => {
    const writes = new RefetchWrites();
    await writes.start({ status: () => ({ socketUrl: `${server.url}/v1/socket` }) });
    return writes;
  };
  const writes = await watch();
  const url = `${server.url}/v1/recordings`;
  const { id } = await (await fetch(url, { method: "POST" })).json();
  const statements = [{ sql: "update products set views = views + 1", params: [], rows: 1 }];
  const body = JSON.stringify({ name: "/product", refetch: true, statements });
  const headers = { "Content-Type": "application/json" };
  await fetch(`${url}/${id}`, { method: "PUT", headers, body });
  await until(async () => (await writes.finish()).length > 0);
  const report = formatReport({ writes: [], refetchWrites: await writes.finish() });
  assert.match(report, /\/product wrote main.products.views in 1 of its refetches/);
  assert.deepEqual(await (await watch()).finish(), []);
});

test("a name is a token only if two loads share none of its values", () => {
  const mask = tokenMask(["id=1 proof=a", "id=2 proof=a"], ["id=1 proof=b", "id=3 proof=b"]);
  assert.equal(mask("id=7 proof=c"), "id=7 proof=*");
});
