/** The library in Chromium, on this repository's imported documentation. */

import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { fileURLToPath } from "node:url";

import { launch, Relay as Network, skip } from "./support/browser.js";
import { until } from "./support/clock.js";
import { LibraryServer } from "./support/library.js";

const DOCS = fileURLToPath(new URL("../../../docs", import.meta.url));

const SCREENS = Array.from({ length: 60 }, (_, index) => `Paragraph ${index}.`).join("\n\n");
/** A page of the manual could have more links than the graph beside it shows. */
const DESIGN = `# Design\n\nSee [[glossary]].\n\n${SCREENS}\n\n## Delivery\n\n${SCREENS}\n`;

describe("the library", { skip }, () => {
  let browser;
  let origin;

  before(async () => {
    [browser, origin] = await Promise.all([launch(), LibraryServer.start(["serve", "--dev"])]);
    await origin.run("import", DOCS, "--url", origin.url);
  });
  after(() => Promise.all([browser?.close(), origin?.stop()]));

  /** Opens a page that fails the test on a script error or a violation of its policy. */
  async function open(t, url, context) {
    const page = await (context ?? browser).newPage();
    const errors = [];
    page.setDefaultTimeout(60_000);
    page.on("pageerror", (error) => errors.push(error));
    page.on("console", (it) => /Content Security/.test(it.text()) && errors.push(it.text()));
    page.on("dialog", (dialog) => dialog.accept());
    t.after(async () => {
      await page.close();
      assert.deepEqual(errors, []);
    });
    await page.goto(url);
    await page.locator(".state.live").waitFor();
    return page;
  }

  const editor = (page) => page.getByLabel("Markdown");
  const click = (page, name) => page.getByRole("button", { name, exact: true }).click();
  const shown = (page, selector, text) => page.locator(selector).getByText(text).first().waitFor();

  async function save(page, text) {
    await editor(page).fill(text);
    await page.keyboard.press("Control+s");
    await page.locator("article").waitFor();
  }

  for (const route of ["origin", "relay"]) {
    test(`an edit updates another browser in place, on the ${route}`, async (t) => {
      const name = `design-${route}.md`;
      await origin.request("PUT", `/${name}`, DESIGN);
      let server = origin;
      if (route === "relay") {
        server = await LibraryServer.start(["relay", "--upstream", origin.mark, "--insecure"]);
        t.after(() => server.stop());
      }
      const writer = await open(t, `${origin.url}/library/${name}`);
      const reader = await open(t, `${server.url}/library/${name}`);
      const edit = reader.getByRole("link", { name: "Edit", exact: true });
      assert.equal(await edit.count(), route === "origin" ? 1 : 0);
      const heading = await reader.locator("#delivery").elementHandle();
      await heading.evaluate((it) => it.scrollIntoView());
      const top = () => heading.evaluate((it) => it.isConnected && it.getBoundingClientRect().top);
      const before = await top();

      await writer.keyboard.press("e");
      const text = await editor(writer).inputValue();
      const added = `\n\nAbove, via the ${route}: [[kettle-${route}]].\n\n`;
      await save(writer, `${text.replace("\n\n", added)}\nBelow, via the ${route}.\n`);
      await shown(reader, "article", `Below, via the ${route}.`);
      await shown(reader, "a[data-missing]", `kettle-${route}`);
      assert.ok(Math.abs((await top()) - before) <= 1, "the reader's position is kept");

      await writer.getByRole("link", { name: `kettle-${route}` }).click();
      await writer.getByRole("link", { name: "Create it" }).click();
      await save(writer, `# Kettle of the ${route}\n\nSee [the design](${name}).`);
      await shown(reader, ".tree", `kettle-${route}`);
      await shown(reader, "[id='ui:backlinks']", `Kettle of the ${route}`);
      await reader.locator(`.graph a[href$='/kettle-${route}.md']`).waitFor();
      assert.equal(await reader.locator(`[data-missing][href*='kettle-${route}']`).count(), 0);

      await reader.keyboard.press("/");
      await reader.keyboard.type(`samovar${route}`);
      await shown(reader, ".sidebar", "No document matches");
      await writer.keyboard.press("e");
      await save(writer, `# Samovar${route}`);
      await shown(reader, ".results", `Samovar${route}`);
      await reader.keyboard.press("Enter");
      await shown(reader, "article", `Samovar${route}`);
      await reader.goBack();
      await until(() => reader.evaluate(() => scrollY > 1000), "the position is restored");
    });
  }

  test("a conflict keeps the draft across a reload, and can be merged", async (t) => {
    await origin.request("PUT", "/tea.md?tag=drink", "Boil.\r\n\r\nPour.\r\n\r\nWait.\r\n");
    const url = `${origin.url}/library/tea.md?edit`;
    const [one, two] = [await open(t, url), await open(t, url)];
    const draft = "Boil **twice**.\n\nPour.\n\nWait.\n";
    await editor(one).fill(draft);
    await shown(one, "[id='ui:preview'] strong", "twice");
    await save(two, "Boil.\n\nPour.\n\nWait longer.\n");
    await shown(one, "[role=alert] .added", "longer");

    await one.reload();
    await shown(one, "[role=alert]", "version 2 was saved");
    await click(one, "Save");
    await shown(one, ".message", "Not saved");
    assert.equal(await editor(one).inputValue(), draft);

    await click(one, "Merge into my draft");
    await shown(one, ".message", "Merged with version 2");
    await click(one, "Save");
    for (const page of [one, two]) await shown(page, "article", "twice");
    const { text, headers } = await origin.request("GET", "/tea.md");
    assert.equal(text, "Boil **twice**.\r\n\r\nPour.\r\n\r\nWait longer.\r\n");
    assert.equal(headers.get("tidings-meta-tags"), "drink");

    await one.keyboard.press("e");
    await editor(one).fill("Mine.");
    await origin.request("PUT", "/tea.md", "Theirs.");
    await click(one, "Overwrite with my draft");
    await shown(two, "article", "Mine.");
  });

  test("a conflict can be merged when the browser's storage is full", async (t) => {
    await origin.request("PUT", "/full.md", "One.\n\nTwo.\n");
    const page = await open(t, `${origin.url}/library/full.md?edit`);
    await page.evaluate(() => {
      Storage.prototype.setItem = () => {
        throw new DOMException("full", "QuotaExceededError");
      };
    });
    await editor(page).fill("Mine.\n\nTwo.\n");
    await origin.request("PUT", "/full.md", "One.\n\nTheirs.\n");
    await click(page, "Merge into my draft");
    await shown(page, ".message", "Merged with version 2");
    assert.equal(await editor(page).inputValue(), "Mine.\n\nTheirs.\n");
  });

  test("leaving warns of a draft on another page", async (t) => {
    const page = await open(t, `${origin.url}/library/left.md?edit`);
    const isSilent = () =>
      page.evaluate(() => dispatchEvent(new Event("beforeunload", { cancelable: true })));
    assert.equal(await isSilent(), true);
    await editor(page).fill("Unsaved.");
    await page.locator(".crumbs").getByText("Library").click();
    await editor(page).waitFor({ state: "detached" });
    assert.equal(await isSilent(), false);
  });

  test("an error disappears once the unchanged page loads again", async (t) => {
    await origin.request("PUT", "/steady.md", "Steady.");
    const page = await open(t, `${origin.url}/library/steady.md`);
    await origin.request("PUT", "/steady.md", "Still steady.");
    await shown(page, "article", "Still steady.");
    await page.route(/part=main/, (route) => route.abort());
    await origin.request("PUT", "/unrelated.md", "Unrelated.");
    await page.locator("[id='ui:error']").waitFor();
    await page.unrouteAll();
    await page.locator("[id='ui:error']").waitFor({ state: "hidden" });
  });

  test("eight tabs stay live, and catch up after an outage", async (t) => {
    await origin.request("PUT", "/tabs.md", "First. <img src=x onerror='throw 1'>");
    const network = new Network(Number(new URL(origin.url).port));
    await network.mend();
    const context = await browser.newContext();
    t.after(() => Promise.all([context.close(), network.cut()]));
    const tabs = [];
    while (tabs.length < 8) tabs.push(await open(t, `${network.url}/library/tabs.md`, context));
    await origin.request("PUT", "/tabs.md", "Second.");
    for (const tab of tabs) await shown(tab, "article", "Second.");

    await network.cut();
    await shown(tabs[0], ".bar", "offline");
    await origin.request("PUT", "/tabs.md", "Third.");
    await origin.request("PUT", "/missed.md", "Missed.");
    await network.mend();
    for (const tab of tabs) await shown(tab, "article", "Third.");
    await shown(tabs[0], ".tree", "missed");
  });

  test("on a phone, the graph opens on its document and no label is clipped or covered", async (t) => {
    const stems = ["Wide WWW mmm names of notes", "東京都の長い名前のノート", "Sync settings"];
    const names = Array.from({ length: 14 }, (_, index) => `${stems[index % 3]} ${index}`);
    for (const name of names) {
      await origin.request("PUT", `/graph/${name}.md`, `[[far/${name}]]`);
      await origin.request("PUT", `/far/${name}.md`, "Far.");
    }
    const centre = "/graph/The centre has a long name too.md";
    await origin.request("PUT", centre, names.map((name) => `[[graph/${name}]]`).join(" "));
    const context = await browser.newContext({ viewport: { width: 390, height: 844 } });
    t.after(() => context.close());
    const faultyLabels = (graph) => {
      const frame = graph.getBoundingClientRect();
      const shapes = [...graph.querySelectorAll("text, circle")];
      const overlap = (a, b) =>
        a.left < b.right && b.left < a.right && a.top < b.bottom && b.top < a.bottom;
      const faulty = [...graph.querySelectorAll("text")].filter((label) => {
        const box = label.getBoundingClientRect();
        const others = shapes.filter((shape) => shape.parentNode !== label.parentNode);
        const isCovered = others.some((shape) => overlap(box, shape.getBoundingClientRect()));
        return isCovered || box.left < frame.left || box.right > frame.right;
      });
      return faulty.map((label) => label.textContent);
    };
    const page = await open(t, `${origin.url}/library${centre}`, context);
    await page.locator(".graph .ring-1").nth(13).waitFor();
    assert.deepEqual(await page.locator(".graph").evaluate(faultyLabels), []);
    await page.keyboard.press("g");
    await page.locator(".wide .graph .ring-2").nth(13).waitFor();
    assert.deepEqual(await page.locator(".graph").evaluate(faultyLabels), []);
    const { x, width } = await page.locator(".ring-0 circle").boundingBox();
    assert.ok(Math.abs(x + width / 2 - 390 / 2) < 10, `the centre is at ${x}`);
  });

  test("patching any rendered draft into another gives the same page", async (t) => {
    const page = await open(t, `${origin.url}/library/`);
    const failure = await page.evaluate(async () => {
      const { morph } = await import("/assets/morph.js");
      const pieces = [
        "# a",
        "b",
        "- c",
        "- [x] d",
        "> e",
        "[[f]]",
        "*g*",
        "<div>",
        "</div>",
        "---",
      ];
      pieces.push("|h|\n|-|", "<b>", "<a href=i>", "[^1]", "[^1]: j", "```", "<!--", "-->", "\0");
      let seed = 1;
      const pick = (items) => {
        seed = (seed * 48_271) % 2_147_483_647;
        return items[seed % items.length];
      };
      const piece = () => pick(pieces) + pick([" ", "\n", "\n\n"]);
      const parts = Array.from({ length: 12 }, piece);
      const patched = document.createElement("div");
      for (let round = 0; round < 100; round++) {
        const length = pick([1, 2, 3]);
        parts.splice(pick([...parts.keys()]), length, ...Array.from({ length }, piece));
        const response = await fetch("/library/a.md", { method: "POST", body: parts.join("") });
        const wanted = document.createElement("div");
        wanted.innerHTML = await response.text();
        morph(patched, wanted.cloneNode(true));
        if (!response.ok || !patched.isEqualNode(wanted)) return parts.join("");
      }
    });
    assert.equal(failure, undefined);
  });

  test("a relay shows protected backlinks and results only to their readers", async (t) => {
    let [token, relayToken] = [];
    const server = await LibraryServer.start(["serve"], async (it) => {
      const add = (...flags) => it.run("token", "add", "--data", "data", ...flags);
      token = await add("--read", "/private/**", "--publish", "/**");
      relayToken = await add("--relay");
    });
    t.after(() => server.stop());
    await server.request("PUT", "/open.md", "[[secret]]", token);
    await server.request("PUT", "/private/secret.md", "# Secret plan\n[[open]]", token);
    const flags = ["--upstream", server.mark, "--insecure", "--token", relayToken];
    const relay = await LibraryServer.start(["relay", ...flags]);
    t.after(() => relay.stop());
    const read = async (query, headers) =>
      (await fetch(`${relay.url}/library/open.md${query}`, { headers })).text();
    for (const query of ["?part=main", "?graph", "?part=sidebar&q=plan"]) {
      const asReader = () => read(query, { authorization: `Bearer ${token}` });
      await until(async () => (await asReader()).includes("/private/secret.md"));
      assert.doesNotMatch(await read(query), /private|Secret plan/);
    }
  });

  test("a token opens protected documents until it is revoked, under a prefix", async (t) => {
    let token;
    const args = ["serve", "--config", "tidings.toml"];
    const server = await LibraryServer.start(args, async (it) => {
      await writeFile(join(it.folder, "tidings.toml"), '[serve]\npath_prefix = "/wiki"\n');
      const rights = ["--read", "/private/**", "--publish", "/**"];
      token = await it.run("token", "add", "--data", "data", "--label", "ada", ...rights);
    });
    t.after(() => server.stop());
    await server.request("PUT", "/private/plan.md", "Secret.", token);
    const page = await open(t, `${server.url}/wiki/library/private/plan.md`);
    const enter = async (text) => {
      await page.locator("dialog[open] input").fill(text);
      await page.keyboard.press("Enter");
    };
    await click(page, "Enter a token");
    await enter("wrong");
    await shown(page, "dialog[open]", "unknown or has expired");
    await enter(token);
    await shown(page, "article", "Secret.");

    await page.keyboard.press("n");
    await enter("/private/ä b?");
    await save(page, "Another secret.");
    assert.equal(page.url(), `${server.url}/wiki/library/private/%C3%A4%20b%3F.md`);
    await page.reload();
    await shown(page, "article", "Another secret.");

    await server.run("token", "revoke", "--data", "data", "ada");
    await shown(page, "main", "This page is protected");
    await page.locator(".tree").getByText("plan").waitFor({ state: "detached" });
  });
});
