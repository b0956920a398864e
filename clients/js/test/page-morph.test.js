/** What an update of a live page changes, and what it keeps, with and without a library. */

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";

import { launch, skip } from "./support/browser.js";
import { bundlePage, librarySource } from "./support/page-site.js";

const ROUNDS = Number(process.env.TIDINGS_MORPH_ROUNDS ?? 150);
const SEED = Number(process.env.TIDINGS_MORPH_SEED ?? 1);

/** Runs in the page. `load` shows the first response, and `show` a later one. */
function installHelpers(seed) {
  const page = (html) => `<!doctype html><main data-live>${html}</main>`;
  globalThis.host = { reader: new script.Reader(), canReload: () => false };
  globalThis.load = (html) => {
    document.body.innerHTML = page(html);
    globalThis.view = new script.PageView(host, { root: script.parse(page(html)), isExact: true });
  };
  globalThis.show = (html) => {
    const isChanged = view.showPage(script.parse(page(html)));
    script.removeMarks();
    return isChanged;
  };
  globalThis.$ = (selector) => document.querySelector(selector);
  let state = seed;
  globalThis.below = (limit) => {
    state = (state * 48_271) % 2_147_483_647;
    return state % limit;
  };
  globalThis.pick = (items) => items[below(items.length)];
}

/** Edits random trees, and returns the first that differs from a fresh parse after its update. */
function morphRandomTrees({ rounds, hasWidgets }) {
  const leaves = ["a", "b c", " ", "\n", "<br>", "<input name=e value=f>", "<!--d-->"];
  leaves.push("<input type=checkbox value=1>", "<svg><use xlink:href=#g /></svg>");
  const tags = ["div", "span", "section", "x-y", "ul", "li", "template", "details"];
  const attribute = () => `${pick(["class", "title", "href", "data-id"])}=v${below(4)}`;
  let ids = 0;
  const tree = (depth) => {
    if (!depth || !below(3)) return pick(leaves);
    const children = Array.from({ length: below(5) }, () => tree(depth - 1));
    return {
      tag: pick(tags),
      id: below(5) ? "" : `id=i${ids++}`,
      attribute: attribute(),
      children,
    };
  };
  const html = (node) => {
    const { tag, id, attribute, children } = node;
    return tag ? `<${tag} ${id} ${attribute}>${children.map(html).join("")}</${tag}>` : node;
  };
  const edit = (node) => {
    const { children } = node;
    const at = below(children.length + 1);
    if (children[at]?.tag && below(2)) return edit(children[at]);
    pick([
      () => children.splice(at, 0, tree(3)),
      () => children.splice(at, 1),
      () => children.splice(below(children.length + 1), 0, ...children.splice(at, 1)),
      () => children.reverse(),
      () => Object.assign(node, { attribute: attribute() }),
    ])();
  };
  const root = { tag: "div", id: "", attribute: "", children: [tree(4), tree(4), tree(4)] };
  load(html(root));
  for (let round = 0; round < rounds; round++) {
    const previous = html(root);
    for (let count = below(4); count >= 0; count--) edit(root);
    if (hasWidgets) {
      const elements = [...document.querySelectorAll("main :is(div, span, section, ul, li)")];
      pick(elements).classList.add("marked");
      pick(elements).insertAdjacentHTML(pick(["afterbegin", "afterend"]), "<aside>a</aside>");
    }
    const shown = $("main").innerHTML;
    show(html(root));
    const fresh = script.parse(`<main data-live>${html(root)}</main>`).querySelector("main");
    const result = $("main").cloneNode(true);
    for (const widget of result.querySelectorAll("aside")) widget.remove();
    for (const element of result.querySelectorAll("[class]")) {
      element.classList.remove("marked");
      if (!element.className) element.removeAttribute("class");
    }
    const digest = script.createDigest();
    // isEqualNode ignores the content of templates.
    const isEqual = result.isEqualNode(fresh) && digest(result) === digest(fresh);
    if (!isEqual) return [previous, shown, html(root), $("main").innerHTML];
  }
}

/** Ticks rows of a list that changes at random, and returns the first that is wrong. */
function moveRandomRows({ rounds, isInForm }) {
  const tick = "<input type=checkbox>";
  const kinds = {
    value: (id, text) => `<li><input type=checkbox name=ids value=${id}> ${text}</li>`,
    counter: (id, text, at) => `<li><input type=checkbox id=c${at} value=${id}> ${text}</li>`,
    link: (id, text) =>
      `<li>${tick} <a href=/${id}>Open</a> <a href=/u${id % 3}>By</a> ${text}</li>`,
    id: (id, text) => `<div id=r${id}><label>${tick} Done</label> ${text}</div>`,
    form: (id, text) =>
      `<div><p>${text}</p><form><input type=hidden name=id value=${id}>${tick}</form></div>`,
    anonymous: (_id, text) => `<div><span>${tick}</span><b>${text}</b></div>`,
  };
  for (const [kind, rowHtml] of Object.entries(kinds)) {
    let count = 0;
    const rows = [];
    const textOf = (row) => `<i>#${row.id}</i> <i>${row.state}</i>`;
    const list = () => rows.map((row, at) => rowHtml(row.id, textOf(row), at)).join("\n");
    // The other kinds cannot be in a form, or hold it.
    if (isInForm && !["value", "counter"].includes(kind)) continue;
    const wrap = (html) => (isInForm ? `<form><ul>${html}</ul></form>` : `<ul>${html}</ul>`);
    load(wrap(""));
    for (let round = 0; round < rounds; round++) {
      for (let edits = below(3); edits >= 0; edits--) {
        const at = below(rows.length + 1);
        const action = below(4);
        const row = rows[at];
        if (action === 0 && rows.length < 6) rows.splice(at, 0, { id: ++count, state: "new" });
        if (action === 1 && below(2)) rows.splice(at, 1);
        if (action === 2) rows.splice(below(rows.length + 1), 0, ...rows.splice(at, 1));
        if (action === 3 && row) Object.assign(row, { state: pick(["a", "b"]), isEdited: true });
      }
      const previous = $("ul").innerHTML;
      show(wrap(list()));
      for (const [at, row] of rows.entries()) {
        const element = $("ul").children[at];
        const box = element.querySelector("[type=checkbox]");
        // Nothing tells that a row without any key is the same after it has changed.
        if (kind === "anonymous" && row.isEdited && !box.checked) row.isTicked = false;
        const isRight = element.innerHTML.includes(textOf(row)) && box.checked === !!row.isTicked;
        if (!isRight) return [kind, row, previous, list()];
        row.isEdited = false;
        if (!below(3)) box.click();
        row.isTicked = box.checked;
      }
    }
    if (count < 5) return [kind, "too few rows"];
  }
}

describe("the update of a live page", { skip }, () => {
  let browser;
  before(async () => {
    browser = await launch();
  });
  after(() => browser.close());

  for (const library of ["", "turbo"]) {
    describe(library || "without a library", () => {
      let page;
      const run = (code, argument) => page.evaluate(code, argument);
      const load = (html) => run((html) => globalThis.load(html), html);
      const show = (html) => run((html) => globalThis.show(html), html);
      const markup = () => run(() => $("main").innerHTML.replaceAll(' class=""', ""));

      before(async () => {
        page = await browser.newPage();
        await page.route("**", (route) => route.fulfill({ contentType: "text/html", body: "" }));
        await page.goto("http://127.0.0.1/");
        const modules = ["page-view", "response", "morph/digest", "reader/input", "reader/state"];
        const bundle = await bundlePage(...modules, "updated");
        await page.addScriptTag({ content: `${bundle}; script.watchInput()` });
        if (library) await page.addScriptTag({ content: librarySource(library) });
        await run(installHelpers, SEED);
      });
      after(() => page.close());

      test("a random tree equals a fresh parse", async () => {
        assert.equal(await run(morphRandomTrees, { rounds: ROUNDS }), undefined);
      });

      test("it does so apart from what scripts have added", async () => {
        assert.equal(await run(morphRandomTrees, { rounds: ROUNDS, hasWidgets: true }), undefined);
      });

      test("a tick stays with its row", async () => {
        assert.equal(await run(moveRandomRows, { rounds: ROUNDS }), undefined);
        assert.equal(await run(moveRandomRows, { rounds: ROUNDS, isInForm: true }), undefined);
      });

      const rows = (ids) =>
        ids.map((id) => `<li><input type=checkbox name=id value=${id}>${id}</li>`).join("");
      const shownRows = () => page.locator("li").allTextContents();

      test("choices and kept controls hold a form only if its fields change", async () => {
        const html = (ids, version = 1) => `<form><input type=hidden name=version value=${version}>
          <div><select name=action><option>a<option>b</select>${ids.length} rows</div>
          <p data-keep><input name=tag></p><ul>${rows(ids)}</ul></form>`;
        const sent = () => run(() => [...new FormData($("form")).values()].join());
        await load(html([1, 2]));
        await page.selectOption("select", "b");
        await page.fill("[name=tag]", "red");
        await page.check('li [value="1"]');
        await page.check('li [value="2"]');
        await show(html([4, 3, 2]));
        assert.deepEqual([await shownRows(), await sent()], [["4", "3", "2"], "1,b,red,2"]);
        await show(html([2], 2));
        assert.deepEqual([await shownRows(), await sent()], [["4", "3", "2"], "1,b,red,2"]);
      });

      test("a form with a random name keeps its ticks and what scripts have added", async () => {
        const html = (name, ids) => `<form name=form-${name}><p></p><ul>${rows(ids)}</ul></form>`;
        await load(html("0a1b2c3d", [1, 2]));
        await run(() => $("p").append(document.createElement("hr")));
        await page.check('li [value="2"]');
        assert.equal(await show(html("12345678", [1, 2])), false);
        await show(html("ffeeddcc", [3, 1, 2]));
        assert.deepEqual(await shownRows(), ["3", "1", "2"]);
        assert.equal(await page.textContent("li:has(:checked)"), "2");
        assert.equal(await page.locator("hr").count(), 1);
      });

      test("an update of a form neither drops a choice nor moves a tick", async () => {
        const select = "<select><option>a<option>b</select>";
        await load(`<form>${select}</form>`);
        await page.selectOption("select", "b");
        await show(`<form><div>${select}</div></form>`);
        assert.equal(await page.inputValue("select"), "b");
        const html = (text) => `<form><div><input type=checkbox>${text}</div></form>`;
        await load(html("tea"));
        await page.check("input");
        await show(html("milk"));
        assert.equal(await page.textContent("div:has(:checked)"), "tea");
      });

      test("a list that a script has narrowed stays, and a change of its rows waits", async (t) => {
        // Only the loader's trace tells that a page does not repeat its setup.
        await run(() => {
          const calls = { queries: {}, listeners: new WeakMap(), reads: new WeakMap() };
          globalThis[Symbol.for("tidings.trace")] = { round: 0, ...calls };
        });
        t.after(() => run(() => delete globalThis[Symbol.for("tidings.trace")]));
        const html = (count, ids) => `<h1>${count}</h1><div><ul>${rows(ids)}</ul></div>`;
        await load(html(1, [1, 2]));
        await run(() => $("li").remove());
        await show(html(2, [1, 2]));
        assert.equal(await page.textContent("main"), "22");
        await show(html(3, [1, 2, 3]));
        assert.equal(await page.textContent("main"), "22");
        assert.equal(await run(() => view.hazards[0].cause), "list");
        await show(html(4, [2, 3]));
        assert.equal(await page.textContent("main"), "423");
      });

      test("a row that is wrapped, dragged or being edited does not return", async () => {
        const html = `<section><ul>${rows([1])}</ul></section><ol>${rows([2])}</ol><menu></menu>
          <div><p id=row3>3</p></div>`;
        await load(html);
        await run(() => {
          $("section").innerHTML = `<div>${$("section").innerHTML}</div>`;
          $("menu").append($("ol li"));
          $("p").outerHTML = "<textarea></textarea>";
          $("textarea").focus();
        });
        const edited = await markup();
        await show(html);
        assert.equal(await markup(), edited);
      });

      test("elements that a script has moved out are updated where they are", async () => {
        const html = (tags, other = "") => `<div><ul id=tags>${rows(tags)}</ul>${other}</div>`;
        await load(html([1], "<p>Old</p>"));
        await run(() => {
          const drawer = document.body.appendChild(document.createElement("aside"));
          drawer.append(...$("div").children);
        });
        await show(html([1], "<p>Old</p>"));
        await show(html([1, 2]));
        assert.deepEqual([await markup(), await page.textContent("aside")], ["<div></div>", "12"]);
        await run(() => $("div").append(...$("aside").children));
        await show(html([2, 3]));
        assert.equal(await page.textContent("body"), "23");
      });

      for (const mark of ["data-keep", "data-turbo-permanent", "hx-preserve"]) {
        test(`a flash message stays in an element with ${mark} that is always rendered`, async () => {
          const html = (flash, count) => `<div id=messages ${mark}>${flash}</div><p>${count}</p>`;
          await load(html("<ul><li>Saved</li></ul>", 1));
          await show(html("", 2));
          assert.equal(await page.textContent("main"), "Saved2");
          await run(() => $("li").remove());
          await show(html("", 3));
          assert.equal(await page.textContent("main"), "3");
        });
      }

      const form = (version, title, other = "") => `<p>${version}</p><form>
        <input type=hidden name=lock_version value=${version}>
        <input name=title value=${title}>${other}</form>`;
      const values = () => run(() => [$("p").textContent, ...new FormData($("form")).values()]);

      test("an edited form waits, with its hidden fields, until the edit is undone", async () => {
        await load(form(1, "tea"));
        await page.fill("[name=title]", "mine");
        assert.equal(await show(form(2, "theirs")), true);
        assert.equal(await show(form(2, "theirs")), false);
        assert.deepEqual(await values(), ["2", "1", "mine"]);
        await page.fill("[name=title]", "tea");
        assert.equal(await run(() => view.catchUp()), true);
        assert.deepEqual(await values(), ["2", "2", "theirs"]);
      });

      test("a form is live again once the server renders its edits", async () => {
        await load(form(1, "tea"));
        await page.fill("[name=title]", "mine");
        await show(form(2, "mine"));
        await show(form(3, "theirs"));
        assert.deepEqual(await values(), ["3", "3", "theirs"]);
      });

      test("every kind of control counts as an edit, but no derived default does", async () => {
        const controls = `<select name=s><option>a<option>b</select><input type=range name=r>
          <input type=color name=c><textarea name=t></textarea><div contenteditable>x</div>
          <input type=hidden name=stars value=1>
          <button type=button onclick="this.form.stars.value = 5">5</button>`;
        const outside = "<input id=outside name=o form=f>";
        const html = (version) => form(version, "tea", controls).replace("<form", "<form id=f");
        const edits = [
          () => page.selectOption("select", "b"),
          () => page.fill("textarea", "a"),
          () => page.press("[contenteditable]", "a"),
          () => page.click("button"),
          () => page.fill("#outside", "a"),
        ];
        for (const edit of [undefined, ...edits]) {
          await load(html(1) + outside);
          await (edit ?? (() => page.click("[name=title]")))();
          await show(html(2) + outside);
          assert.equal((await values())[1], edit ? "1" : "2", String(edit));
        }
      });

      test("typed text is not removed until it is submitted", async () => {
        await load(`<h1>1</h1><div>${form(1, "tea")}</div>`);
        await page.fill("[name=title]", "mine");
        await show("<h1>2</h1><div>Closed</div>");
        assert.equal(await page.innerText("h1"), "2");
        assert.deepEqual(await values(), ["1", "1", "mine"]);
        await run(() => $("form").addEventListener("submit", (event) => event.preventDefault()));
        await page.press("[name=title]", "Enter");
        await show("<h1>2</h1><div>Closed</div>");
        assert.equal(await markup(), "<h1>2</h1><div>Closed</div>");
      });

      test("a radio button without a form keeps the user's choice", async () => {
        const radio = (value, chosen) =>
          `<input type=radio name=r value=${value} ${value === chosen ? "checked" : ""}>`;
        const group = (chosen) => [1, 2, 3].map((value) => radio(value, chosen)).join("");
        await load(group(1));
        await page.check('[value="2"]');
        await show(group(3));
        assert.equal(await run(() => $(":checked").value), "2");
      });

      test("focus, selection, scroll and open elements survive a reordering", async () => {
        const row = (id, count) => `<li><a href=/${id}>Row</a><p>Text ${id}, seen ${count}</p>
          <details><summary>More</summary>${count}</details><dialog>${count}</dialog>
          <div popover=manual>${count}</div>
          <pre style="height: 20px; overflow: auto">${count}${"\n.".repeat(20)}</pre></li>`;
        await load([1, 2, 3, 4].map((id) => row(id, 0)).join(""));
        await run(() => {
          const rows = document.querySelectorAll("li");
          rows[1].querySelector("details").open = true;
          rows[1].querySelector("dialog").show();
          rows[2].querySelector("[popover]").showPopover();
          rows[3].querySelector("pre").scrollTop = 30;
          rows[0].querySelector("a").focus();
          const text = rows[0].querySelector("p").firstChild;
          getSelection().setBaseAndExtent(text, 0, text, 6);
        });
        await show([5, 4, 2, 3, 1].map((id) => row(id, 1)).join(""));
        const state = await run(() => {
          const rowsOf = (elements) => elements.map((own) => own.closest("li").firstChild.pathname);
          const all = (selector) => [...document.querySelectorAll(selector)];
          const scrolled = all("pre").filter((element) => element.scrollTop === 30);
          const open = all("details[open], dialog[open], :popover-open");
          return [`${getSelection()}`, ...rowsOf([document.activeElement, ...open, ...scrolled])];
        });
        assert.deepEqual(state, ["Text 1", "/1", "/2", "/2", "/3", "/4"]);
        assert.doesNotMatch(await markup(), /seen 0/);
        await run(() => getSelection().empty());
      });

      test("the work of scripts stays where the server has changed nothing", async () => {
        await load('<h1 class="a">1</h1><time>9:00</time><time>9:30</time><aside>Hi</aside>');
        await run(() => {
          $("h1").classList.add("sticky");
          $("h1").insertAdjacentHTML("afterend", "<div><input></div>");
          for (const time of document.querySelectorAll("time")) time.innerHTML = "<b>ago</b>";
          $("aside").remove();
        });
        await show('<h1 class="b">2</h1><time>9:00</time><time>9:45</time><aside>Hi</aside>');
        const times = "<time><b>ago</b></time><time>9:45</time>";
        assert.equal(await markup(), `<h1 class="sticky b">2</h1><div><input></div>${times}`);
      });

      test("rows that a script has added or wrapped are never doubled or outdated", async () => {
        await load("<ul><li>a</li></ul><ol><li>a</li></ol><b></b>");
        await run(() => {
          $("ul").insertAdjacentHTML("beforeend", "<li>b</li><li>saving c</li><li>deleted</li>");
          const wrapper = document.createElement("div");
          $("ol").before(wrapper);
          wrapper.append($("ol"));
          $("b").append("3");
        });
        const next = "<ul><li>a</li><li>b</li><li>c</li></ul><ol><li>b</li></ol><b>4</b>";
        await show(next);
        assert.equal(await markup(), next.replace(/<ol>.*<\/ol>/, "<div>$&</div>"));
      });

      test("no script runs", async () => {
        await load("<script></script>");
        await show("<script>globalThis.ran = 1</script><p><script>globalThis.ran = 2</script></p>");
        assert.equal(await run(() => globalThis.ran), undefined);
      });

      test("tokens and nonces are no change", async () => {
        const html = (token) => `<form hx-headers='{"X-CSRFToken": "${token.repeat(64)}"}'>
          <input type=hidden name=csrfmiddlewaretoken value=${token}></form>
          <style nonce=${token}></style><meta name=tidings-recording content=${token}>`;
        await load(html("a"));
        assert.equal(await show(html("b")), false);
      });

      test("a component that renders itself works, even without the first response", async () => {
        const text = await run(() => {
          class Search extends HTMLElement {
            connectedCallback() {
              this.innerHTML = "<input placeholder=search>";
            }
          }
          customElements.define("x-search", Search);
          load("<x-search></x-search>1");
          view = new script.PageView(host);
          show("<x-search></x-search>2");
          const input = $("input");
          show("<x-search></x-search>3");
          return input.isConnected && $("main").textContent;
        });
        assert.equal(text, "3");
      });

      test("an element never shows another record", async () => {
        const kinds = [
          (id) => `<li data-id=${id}><button>Delete</button></li>`,
          (id, at) =>
            `<li id=row${at}><input type=checkbox value=${id}><button>Delete</button></li>`,
          (id) => `<div class=card><a href=/${id}>Open</a><button>Delete</button></div>`,
          (id) =>
            `<li><a href=/${id}>Open</a><a href=/u${id % 2}>By</a><button>Delete</button></li>`,
          (id) => `<div class=card><button data-task-id=${id}>Delete</button></div>`,
        ];
        for (const kind of kinds) {
          await load([1, 2].map(kind).join(""));
          await run(() => {
            globalThis.buttons = [...document.querySelectorAll("button")];
          });
          await show([2, 9].map(kind).join(""));
          const origins = await run(() =>
            Array.from(document.querySelectorAll("button"), (button) => buttons.indexOf(button)),
          );
          assert.deepEqual(origins, [1, -1], String(kind));
        }
      });
    });
  }
});
