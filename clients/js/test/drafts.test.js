/** What is a draft and what is not, with real libraries. The pages are in `front-ends/drafts`. */

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";

import { install } from "./front-ends/build.js";
import {
  codeMirror,
  markup,
  react,
  SHOELACE_HEAD,
  shoelace,
  superforms,
  template,
  tinymce,
  UNPOLY_HEAD,
  vuetify,
} from "./front-ends/drafts/pages.js";
import {
  chooseFile,
  click,
  closeDialog,
  DRAFT,
  draw,
  enter,
  key,
  openFileChooser,
  pickBob,
  press,
  send,
  type,
  typeInFrame,
} from "./front-ends/drafts/steps.js";
import { INVALID } from "./scenarios/application.js";
import { LIVE, NEW, OLD, openTab, STALE } from "./scenarios/tab.js";
import { BROWSER, launch, skip } from "./support/browser.js";
import { isMatrix } from "./support/matrix.js";

/** Firefox sends focus events to only one window, and a menu closes when another one opens. */
const FOCUSED_TABS = BROWSER === "firefox" ? 1 : 3;

/** Returns the cases only for `--matrix`. Each repeats another one on a further library. */
const further = (cases) => (isMatrix ? cases : {});

// Markup
const NOTES = '<textarea id="notes" name="notes" aria-label="Notes"></textarea>';
const DONE = '<input type="checkbox" name="done" aria-label="Done">';
const DETAILS = "<details><summary>More</summary>Created yesterday</details>";
const SL_TEXTAREA = '<sl-textarea name="notes" label="Notes"></sl-textarea>';
const form = (fields) => `<form>${fields}<button>Save</button></form>`;
const button = (name, code) => `<button type="button" onclick="${code}">${name}</button>`;
const search = (attributes = "") => `<input aria-label="Search" ${attributes}>`;
const slSelect = (owner = "Ann") => `<sl-select name="owner" value="${owner}">
  ${["Ann", "Bob", "Cyd"].map((name) => `<sl-option value="${name}">${name}</sl-option>`).join("")}
  </sl-select>`;

/** Its field only searches, and its options are outside the form and have no role. */
const COMBOBOX = `${form(`<span id="owner">Ann</span>
  <input id="chooser" type="search" role="combobox" onclick="ariaExpanded = true"
    onkeydown="option.click(); return false">`)}
  <div id="option" onmousedown="return false"
    onclick="owner.textContent = 'Bob'; chooser.ariaExpanded = false">Bob</div>`;

/** Its choice shows only as a colour. */
const PALETTE = `${form('<button id="colour" type="button" aria-expanded="false">Colour</button>')}
  ${button("Red", "colour.style.color = 'red'")}`;

/** A draft that a button outside its form does not end. */
function outlasting(code) {
  return {
    page: markup(form(NOTES) + button("Go", code)),
    begin: [type("Notes"), press("Go")],
    end: [send("Save")],
  };
}

/** A draft that a button ends. */
function endedBy(code, widget = NOTES) {
  return { page: markup(widget + button("Go", code)), begin: [type("Notes")], end: [press("Go")] };
}

const CODE = codeMirror(
  button("Open", "editor.setOption('lineNumbers', true); editor.setValue('Old rule')") +
    button("Go", "api.save({ notes: editor.getValue() })"),
);

function editingCode(...steps) {
  return { page: CODE, begin: [press("Open"), click(".CodeMirror"), ...steps], end: [send("Go")] };
}

/** After `begin`, a refresh waits, and the page still shows `kept`. After `end`, it catches up. */
const DRAFTS = {
  "React Hook Form, until it is saved": {
    page: react("hookForm"),
    begin: [type("Notes")],
    kept: { notes: DRAFT },
    end: [send("Save")],
  },
  "React Hook Form with a validation error, until it is reset": {
    page: react("hookForm"),
    begin: [type("Notes", "x"), press("Save")],
    kept: { notes: "x", output: "minLength" },
    end: [press("Cancel")],
  },
  "rejected text in a form that a spinner had replaced": {
    page: react("spinning"),
    begin: [
      type("Notes", INVALID.with422),
      async ({ app, tab, page }) => {
        const release = app.hold("/save");
        await tab.press("Save");
        await tab.until(() => page.locator("progress").count());
        release();
      },
      ({ tab }) => tab.shows({ notes: INVALID.with422 }),
    ],
    kept: { notes: INVALID.with422 },
    end: [type("Notes"), send("Save")],
  },
  ...Object.fromEntries(
    Object.entries({ saved: send("Save"), cancelled: press("Cancel") }).map(([ending, step]) => [
      `a form that keeps its edits apart, until it is ${ending}`,
      { page: react("editor"), begin: [type("Notes")], kept: { notes: DRAFT }, end: [step] },
    ]),
  ),
  "a checkbox, while React Hook Form says that it is unsaved": {
    page: react("flagged"),
    begin: [press("Done", "checkbox")],
    end: [send("Save")],
  },
  "text that the application's flag overlooks": {
    page: react("flagged"),
    begin: [type("Tag", "x")],
    end: [key("Backspace")],
  },
  "the application's flag, without any input in its element": {
    page: markup(`<p id="board" data-tidings-dirty="false"></p>
      ${button("Move", "board.dataset.tidingsDirty = true")}
      ${button("Undo", "board.dataset.tidingsDirty = false")}`),
    begin: [press("Move")],
    end: [press("Undo")],
  },
  ...further({
    "Superforms, in a form that began empty": {
      page: superforms,
      begin: [type("Comment")],
      kept: { comment: DRAFT },
      end: [send("Send")],
    },
    "Superforms with a validation error": {
      page: superforms,
      begin: [type("Notes", "x"), send("Save")],
      kept: { notes: "x", output: "Too short" },
      end: [type("Notes"), send("Save")],
    },
    "a Vuetify dialog, until it is closed": {
      page: vuetify("dialog"),
      begin: [press("Open"), type("Comment")],
      end: [press("Close")],
    },
    "a tag in a Vuetify combobox": {
      page: vuetify("tags"),
      begin: [type("Tags", "urgent"), enter, click("h1")],
      end: [send("Save")],
    },
    "a Vuetify checkbox": {
      page: vuetify("checkbox"),
      begin: [press("Done", "checkbox")],
      end: [send("Save")],
    },
  }),
  "a Radix select": {
    page: react("select"),
    begin: pickBob("[role=combobox]"),
    kept: { owner: "Bob" },
    end: [send("Save")],
  },
  "the open list of a combo box": {
    page: markup(COMBOBOX),
    begin: [click("#chooser")],
    end: [click("h1")],
  },
  "a colour, although its palette is opened and closed again": {
    page: markup(PALETTE),
    begin: [press("Colour"), press("Red"), key("Escape"), press("Colour"), key("Escape")],
    end: [send("Save")],
  },
  "an option without a role": {
    page: markup(COMBOBOX),
    begin: [click("#chooser"), click("#option")],
    end: [send("Save")],
  },
  "an option that Enter has chosen": {
    page: markup(COMBOBOX),
    begin: [click("#chooser"), enter],
    end: [send("Save")],
  },
  "a checkbox that is saved at a path with its name": {
    page: markup(`<form onsubmit="api.post('/unrelated', true); return false">
      <input value="Euro"><input type="checkbox" name="unrelated"><button>Save</button></form>`),
    begin: [click("[type=checkbox]")],
    end: [send("Save")],
  },
  "a choice without a name, which is saved alone": {
    page: markup(`<form onsubmit="api.post('/unrelated', true); return false">
      <input value="Euro"><input type="checkbox"><button>Save</button></form>`),
    begin: [click("[type=checkbox]")],
    end: [send("Save")],
  },
  "a row that a submit button has added": {
    page: markup(`<form onsubmit="this.append('Row'); return false">
      <button formnovalidate>Add</button><button type="reset">Cancel</button></form>`),
    begin: [press("Add")],
    end: [press("Cancel")],
  },
  "an open file chooser": {
    page: markup('<label>Photo<input type="file" hidden></label>'),
    begin: [openFileChooser],
    end: [chooseFile],
    skip: BROWSER === "webkit" && "its driver has no file chooser",
  },
  "a Radix checkbox": {
    page: react("checkbox"),
    begin: [press("Done", "checkbox")],
    end: [send("Save")],
  },
  "a checkbox that does not show the reader's choice": {
    page: react("controlledBox"),
    begin: [press("Done", "checkbox")],
    end: [send("Save")],
  },
  "a Radix dialog, until it is closed": {
    page: react("dialog"),
    begin: [press("Open"), type("Comment")],
    end: [press("Close")],
  },
  "a question that the reader has opened, until it is closed": {
    page: markup(`${button("Open", "question.showModal()")}<dialog id="question">
      ${button("Delete", "")}${button("Cancel", "question.close()")}</dialog>`),
    begin: [press("Open")],
    end: [press("Cancel")],
  },
  "a row's menu, until it is closed": {
    page: markup(`<table><td><button aria-haspopup="menu"
      onclick="ariaExpanded = ariaExpanded !== 'true'">Actions</button></table>`),
    begin: [press("Actions")],
    end: [press("Actions")],
  },
  "text on an inactive Radix tab": {
    page: react("tabs"),
    begin: [type("Notes"), press("History", "tab")],
    end: [send("Save")],
  },
  "a Shoelace select": {
    page: shoelace(form(slSelect())),
    begin: [...pickBob("sl-select"), click("h1")],
    kept: { owner: "Bob" },
    end: [send("Save")],
  },
  "a Shoelace textarea": {
    page: shoelace(form(SL_TEXTAREA)),
    begin: [type("Notes")],
    kept: { notes: DRAFT },
    end: [send("Save")],
  },
  "TinyMCE, which is in a frame": {
    page: tinymce(form(NOTES)),
    begin: [typeInFrame, click("h1")],
    end: [send("Save")],
  },
  "CodeMirror, whose field has only the last keys": {
    page: codeMirror(button("Go", "api.save({ notes: editor.getValue() })")),
    begin: [click(".CodeMirror"), ({ page }) => page.keyboard.press("x")],
    end: [send("Go")],
  },
  "a deletion in CodeMirror": editingCode(key("Backspace")),
  "a longer word in CodeMirror, after its cursor has moved": editingCode(key("s"), key("Home")),
  "a tag that Backspace has removed": {
    page: markup(form('<b id="tag">urgent</b><input onkeydown="tag.remove()">')),
    begin: [click("input"), key("Backspace")],
    end: [send("Save")],
  },
  "a checkbox in data-tidings-draft, until that is removed": {
    page: markup(
      `<div id="picks" data-tidings-draft>${DONE}</div>${button("Go", "picks.remove()")}`,
    ),
    begin: [press("Done", "checkbox")],
    end: [press("Go")],
  },
  "a hidden step of a wizard": {
    page: markup(form(NOTES) + button("Turn", "notes.form.hidden ^= true")),
    begin: [type("Notes"), press("Turn")],
    end: [press("Turn"), send("Save")],
  },
  "a checkbox, after another field has asked for suggestions": {
    page: markup(`<form id="task">${DONE}${search(`oninput="fetch('/unrelated?q=' + value)"`)}</form>
      ${button("Go", "task.reset()")}`),
    begin: [press("Done", "checkbox"), type("Search", "Bob")],
    end: [press("Go")],
  },
  "a second message that is typed while the first is sent": {
    page: markup(
      NOTES +
        button(
          "Go",
          "fetch('/unrelated', { method: 'POST', body: notes.value }); notes.value = ''",
        ),
    ),
    begin: [
      type("Notes", "First"),
      async ({ app, tab }) => {
        const release = app.hold("/unrelated");
        await tab.press("Go");
        await tab.type("Notes", DRAFT);
        release();
      },
    ],
    end: [send("Go")],
  },
  "text, after an upload": outlasting(
    "fetch('/unrelated', { method: 'PUT', body: new Blob([1]) })",
  ),
  "text, after a beacon": outlasting("navigator.sendBeacon('/unrelated', 'seen')"),
  "text, after a change of the query string": outlasting("history.pushState(0, '', '?step=2')"),
  "text, after a change of the path": outlasting("history.pushState(0, '', '/step/2')"),
  "text without a form, until a request carries it": endedBy("api.save({ notes: notes.value })"),
  "an emptied field without a form, until a write has an empty value": {
    page: markup(
      '<input id="notes" aria-label="Notes" value="x">' +
        button("Like", "api.post('/unrelated', { id: 1 })") +
        button("Go", "api.save({ notes: notes.value })"),
    ),
    begin: [click("#notes"), key("Backspace"), send("Like")],
    end: [send("Go")],
  },
  "text without a form, until the page empties it": endedBy("notes.value = ''"),
  "text, until a script dispatches `reset`": endedBy(
    "notes.form.dispatchEvent(new Event('reset'))",
    form(NOTES),
  ),
  "text, until its form is removed": endedBy("notes.form.remove()", form(NOTES)),
  "editable HTML, until the page empties it": endedBy(
    "notes.replaceChildren()",
    '<p id="notes" contenteditable role="textbox" aria-label="Notes"></p>',
  ),
};

/** A page, and steps after which a refresh must not wait. */
const NOT_DRAFTS = {
  "a click into a field": [markup(form(NOTES)), click("textarea")],
  "a script's event in a blank field": [
    markup(form(NOTES)),
    ({ page }) => page.focus("textarea").then(() => page.dispatchEvent("textarea", "input")),
  ],
  "a link whose page has the list in another order": [
    markup(`<ul><li onclick="history.pushState(0, '', '?a'); parentNode.append(this)">A<li>B</ul>`),
    click("li:text-is('A')"),
  ],
  "the same link with a hash router": [
    markup(`<ul><li onclick="location.hash = '/a'; parentNode.append(this)">A<li>B</ul>`),
    click("li:text-is('A')"),
  ],
  "a selection in CodeMirror": [CODE, ...editingCode(key("Shift+Home")).begin],
  "a field of the type search": [markup(form(search("type=search"))), type("Search")],
  "a field with the role searchbox": [markup(search("role=searchbox")), type("Search")],
  "a form with the role search": [markup(`<form role="search">${search()}</form>`), type("Search")],
  "a field in <search>": [markup(`<search>${search()}</search>`), type("Search")],
  "text that a query string has carried": [
    markup(search(`oninput="fetch('/unrelated?' + new URLSearchParams({ q: value }))"`)),
    type("Search"),
  ],
  "a filter that is emptied again": [
    markup(search(`oninput="if (value) fetch('/unrelated?q=' + value)"`)),
    ({ page, tab }) => Promise.all([page.waitForResponse(/unrelated/), tab.type("Search", "x")]),
    key("Backspace"),
  ],
  "a dialog that can only be closed": [
    markup(
      `${button("Open", "help.showModal()")}<dialog id="help">${button("Close", "")}</dialog>`,
    ),
    press("Open"),
  ],
  "a dialog that the page has opened": [
    markup(`<dialog open>${button("Accept", "")}${button("Decline", "")}</dialog>`),
    click("h1"),
  ],
  "a Radix select that Escape has closed": [
    react("select"),
    click("[role=combobox]"),
    key("Escape"),
  ],
  "a Radix select that a click beside it has closed": [
    react("select"),
    click("[role=combobox]"),
    ({ page }) => page.mouse.click(600, 500),
  ],
  "a checkbox that is saved before it shows the choice": [
    react("savingBox"),
    press("Done", "checkbox"),
  ],
  "a radio button that was already chosen": [
    markup(form('<input type="radio" checked>')),
    click("[type=radio]"),
  ],
  "a press in a form whose flag says that it is saved": [react("flagged"), press("Options")],
  "a widget that a second press has closed": [markup(PALETTE), press("Colour"), press("Colour")],
  "an unfolded section of a form": [
    markup(form('<button type="button" aria-expanded="false" aria-controls="more">More</button>')),
    press("More"),
  ],
  "a link in a form": [markup(form('<a href="#help">Help</a>')), press("Help", "link")],
  "a Radix tab in a form": [react("tabs"), press("History", "tab")],
  "input in data-tidings-draft=off": [
    markup(`<div data-tidings-draft="off">${form(NOTES + DONE)}</div>`),
    type("Notes"),
    press("Done", "checkbox"),
  ],
};

/** A page, and steps that only read, after which a refresh does not wait. */
const READING = {
  "Radix: a filter": [react("filter"), ...pickBob("[role=combobox]")],
  "Radix: an open menu": [react("menu"), press("View")],
  "Radix: a menu's item": [react("menu"), press("View"), press("Compact", "menuitem")],
  "Radix: an accordion": [react("accordion"), press("More")],
  "Radix: there and back in tabs": [
    react("tabs"),
    press("History", "tab"),
    press("Details", "tab"),
  ],
  ...further({
    "Vuetify: a filter": [vuetify("filter"), ...pickBob(".v-field")],
    "Vuetify: tabs": [vuetify("tabs"), press("History", "tab")],
    "Vuetify: sorting": [vuetify("table"), click("th:has-text('Name')")],
    "Vuetify: a pager": [vuetify("table"), press("Next page")],
    "Vuetify: a page size": [vuetify("table"), click(".v-select"), press("25", "option")],
    "Vuetify: a search": [vuetify("table"), type("Search", "Bob")],
    "Vuetify: a closed dialog": [vuetify("dialog"), press("Open"), closeDialog],
    "Shoelace: a filter": [shoelace(slSelect()), ...pickBob("sl-select")],
  }),
  "<details>": [markup(DETAILS), click("summary")],
  "a checkbox that filters": [markup(DONE), press("Done", "checkbox")],
  "a form of filters that is sent by GET": [
    markup(`<form
      onsubmit="fetch('/unrelated?' + new URLSearchParams(new FormData(this))); return false">
      ${search("name=q")}${DONE}<button>Apply</button></form>`),
    type("Search"),
    press("Done", "checkbox"),
    press("Apply"),
  ],
  "a pager that changes the URL": [
    markup(button("Next", "history.pushState(0, '', '?page=2')")),
    press("Next"),
  ],
};

/** Steps that only read, but that no rule can tell from input, so a refresh waits. */
const READING_THAT_WAITS = {
  "Radix: an open dialog": [react("dialog"), press("Open")],
  "a plain field that filters in the browser": [markup(search()), type("Search")],
  "sorting a table in a form": [
    markup(form(`<table><th>${button("Name", "parentNode.ariaSort = 'ascending'")}</table>`)),
    press("Name"),
  ],
};

/** Pages on which each change needs a reload. */
const RELOADING = {
  connectPage: (widget) => markup(widget, { onlyReloads: true }),
  "page script": (widget) =>
    template(({ title }) => `<main data-live="reload"><h1>${title}</h1>${widget}</main>`),
};

/** A widget, and steps after which a reload waits. */
const USES = {
  "a checked box": [DONE, press("Done", "checkbox")],
  "opened details": [DETAILS, click("summary")],
  "a panel that a script has opened": [
    `${button("More", "panel.hidden = false")}<p id="panel" hidden>Created yesterday</p>`,
    press("More"),
  ],
  "a drawing": [
    `<div id="pad" data-keep><canvas
    onpointermove="if (event.buttons) getContext('2d').fillRect(event.offsetX, event.offsetY, 4, 4)"
    ></canvas></div>`,
    draw,
  ],
  "the focus in a frame": ['<iframe srcdoc="<body contenteditable>"></iframe>', click("iframe")],
};

let browser;
before(async () => {
  if (skip) return;
  await install();
  browser = await launch();
});
after(() => browser?.close());

async function perform(context, steps) {
  for (const step of steps) {
    await step(context);
    await context.tab.elapse(500, 250);
  }
}

/** Opens a page, takes the reader's steps, and then lets somebody else change the record. */
async function changeAfter(t, frontEnd, steps, changes) {
  const context = await openTab(browser, t, frontEnd, frontEnd.settings);
  await perform(context, steps);
  context.app.change(changes);
  return context;
}

describe("refreshes", { skip, concurrency: 3 }, () => {
  for (const [name, { page, begin, kept, end, skip }] of Object.entries(DRAFTS)) {
    test(`a draft: ${name}`, { skip }, async (t) => {
      const context = await changeAfter(t, page, begin);
      await context.tab.keeps({ ...STALE, ...OLD, ...kept });
      await perform(context, end);
      await context.tab.shows({ ...LIVE, ...NEW, isReloaded: false });
    });
  }

  for (const [name, [page, ...steps]] of Object.entries(NOT_DRAFTS)) {
    test(`no draft: ${name}`, async (t) => {
      const { tab } = await changeAfter(t, page, steps);
      await tab.shows({ ...LIVE, ...NEW, isReloaded: false });
    });
  }
});

describe("the notice beside a dialog", { skip, concurrency: FOCUSED_TABS }, () => {
  const open = `box.show(); for (const type of ['keydown', 'click']) window.addEventListener(type,
    ({ key, target }) => (key === 'Escape' || !box.contains(target)) && box.remove(), true)`;
  const capturing = markup(
    `${button("Open", open)}<dialog id="box"><input aria-label="Comment"></dialog>`,
  );
  const dialogs = {
    Radix: react("dialog"),
    ...further({ Vuetify: vuetify("dialog") }),
    "a dialog that listens at the window": capturing,
  };
  const dismissals = {
    Escape: [key("F6"), key("Escape")],
    Enter: [key("F6"), key("Tab"), enter],
    "a click": [click("[data-tidings-dismiss]")],
  };
  for (const [library, dialog] of Object.entries(dialogs)) {
    for (const [name, steps] of Object.entries(dismissals)) {
      test(`${library}: ${name} dismisses only the notice`, async (t) => {
        const context = await changeAfter(t, dialog, [press("Open"), type("Comment")]);
        await context.tab.shows(STALE);
        await perform(context, steps);
        await context.tab.keeps({ ...STALE, ...OLD, hasNotice: false });
        assert.equal(await context.page.evaluate(() => document.activeElement.value), DRAFT);
      });
    }
  }
});

describe("interactions that only read", { skip, concurrency: FOCUSED_TABS }, () => {
  for (const [name, [page, ...steps]] of Object.entries(READING)) {
    test(`reading lets a refresh run: ${name}`, async (t) => {
      const { tab } = await changeAfter(t, page, steps);
      await tab.shows({ ...LIVE, ...NEW, isReloaded: false });
    });
  }

  for (const [name, [page, ...steps]] of Object.entries(READING_THAT_WAITS)) {
    test(`reading makes a refresh wait: ${name}`, async (t) => {
      const { tab } = await changeAfter(t, page, steps);
      await tab.keeps({ ...STALE, ...OLD });
    });
  }
});

describe("reloads", { skip, concurrency: 3 }, () => {
  for (const [entry, pageWith] of Object.entries(RELOADING)) {
    // Both ask the same module whether the page is in use.
    const uses = Object.entries(USES).slice(0, isMatrix || entry === "connectPage" ? undefined : 1);
    for (const [name, [widget, ...steps]] of uses) {
      test(`${entry}: a reload waits after ${name}`, async (t) => {
        const { tab } = await changeAfter(t, pageWith(widget), steps);
        await tab.keeps(STALE);
      });
    }

    test(`${entry}: a reload follows a click that changes nothing`, async (t) => {
      const { tab } = await changeAfter(t, pageWith(DETAILS), [click("h1")]);
      await tab.shows({ ...LIVE, ...NEW, isReloaded: true });
    });
  }

  if (isMatrix) {
    test("connectPage: a reload waits for a selected row of Vuetify's table", async (t) => {
      const page = vuetify("table", { onlyReloads: true });
      const { tab } = await changeAfter(t, page, [click("tbody input")]);
      await tab.keeps(STALE);
    });
  }

  test("connectPage: a reload waits for the text of a wizard's earlier step", async (t) => {
    const next =
      "history.pushState(0, '', '/step/2'); this.remove(); api.readRecord(); return false";
    const page = RELOADING.connectPage(
      `<form onsubmit="${next}">${NOTES}<button>Go</button></form>`,
    );
    // If the change came first, the next step's own read would show it.
    const awaitRead = ({ app, tab }) => tab.until(() => app.tidings.reads.size > 1);
    const { tab } = await changeAfter(t, page, [type("Notes"), press("Go"), awaitRead]);
    await tab.keeps(STALE);
  });

  test("connectPage: a reload does not wait for what was used at another path", async (t) => {
    const navigate = "history.pushState(0, '', '/other'); root.replaceChildren(); api.readRecord()";
    const page = RELOADING.connectPage(DETAILS + button("Go", navigate));
    page.routes = { ...page.routes, "/other": page.routes["/"] };
    const { tab } = await changeAfter(t, page, [click("summary"), press("Go")]);
    await tab.shows({ ...LIVE, ...NEW, isReloaded: true });
  });
});

describe("libraries beside the page's script", { skip, concurrency: 3 }, () => {
  const choose = [...pickBob("sl-select"), click("h1")];
  const ownerForm = ({ title, owner, count }) =>
    `<h1>${title}</h1>
    ${form(`<input type="hidden" name="version" value="${count}">${slSelect(owner)}`)}`;

  test("page script: a form with a choice in a Shoelace select is not morphed", async (t) => {
    const changes = { title: "New title", owner: "Cyd", count: 2 };
    const { tab } = await changeAfter(t, template(ownerForm, SHOELACE_HEAD), choose, changes);
    await tab.keeps({ ...STALE, ...NEW, owner: "Bob", version: "1" });
  });

  test("page script: a reload waits for a choice in a Shoelace select", async (t) => {
    const render = (record) => `<main data-live="reload">${ownerForm(record)}</main>`;
    const { tab } = await changeAfter(t, template(render, SHOELACE_HEAD), choose);
    await tab.keeps({ ...STALE, owner: "Bob" });
  });

  test("page script: a press outlasts a response that arrives just after it", async (t) => {
    const tag = `<span>${button("Remove tag", "parentNode.remove()")}
      <input type="hidden" name="tag" value="urgent"></span>`;
    const render = ({ title }) =>
      `<h1>${title}</h1>${form(`<input name="title" value="${title}">${tag}`)}`;
    const { app, tab } = await openTab(browser, t, template(render));
    const requests = app.count("/");
    const release = app.hold("/");
    await tab.pauseClock();
    app.change();
    await tab.until(requests, "a refetch");
    await tab.press("Remove tag");
    release();
    // The press is still taking effect.
    await tab.elapse(200, 10);
    await tab.keeps({ ...NEW, tag: undefined });
  });

  const LINKS = '<a href="/other" up-follow>Follow</a> <a href="/other" up-layer="new">Overlay</a>';
  const unpoly = template(
    ({ title }, path) =>
      `<main>${path === "/" ? `<h1>${title}</h1>${LINKS}` : `<output>${title}</output>`}</main>`,
    UNPOLY_HEAD,
  );
  const arrive = ({ tab }) => tab.shows({ output: "Old title" });

  test("page script: the page behind a link of Unpoly is live", async (t) => {
    const { tab } = await changeAfter(t, unpoly, [press("Follow", "link"), arrive]);
    await tab.shows({ ...LIVE, output: "New title" });
  });

  // The overlay changes the path, and the reader has done nothing since, so no reload waits.
  test("page script: an overlay of Unpoly is reloaded as a page of its own", async (t) => {
    const { tab } = await changeAfter(t, unpoly, [press("Overlay", "link"), arrive]);
    await tab.shows({ ...LIVE, output: "New title", heading: undefined, isReloaded: true });
  });
});
