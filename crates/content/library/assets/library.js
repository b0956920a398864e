/** Connects the panes to navigation, the keyboard, the token and change notifications. */

import { BASE, token, ui, urlOf } from "./api.js";
import { connect } from "./client.js";
import { Editor, hasStoredDrafts, storedDraft } from "./editor.js";
import { Pane, resolveLinks } from "./pane.js";

const ROOT = new URL("library/", BASE).href;
/** As `OPEN_FOLDERS_MAX` on the server. */
const OPEN_FOLDERS_MAX = 32;
/** Changes to other documents arrive at most this often. The open one has its own watch. */
const MIN_GAP_MS = 250;
const HIGHLIGHT_MS = 1600;
/** A heading above this offset in the window has been scrolled to. */
const READING_LINE_PX = 120;

const search = /** @type {HTMLInputElement} */ (ui("search"));
/** @type {Set<string>} */
const openFolders = new Set();
/** The page that the main pane shows or is loading. */
let page = new URL(location.href);
/** @type {Editor | undefined} */
let editor;
const client = connect({ url: BASE, token: token() });
/** @type {ReturnType<typeof client.watch> | undefined} */
let documentWatch;

const main = new Pane(ui("main"), {
  url() {
    const url = new URL(page);
    url.searchParams.set("part", "main");
    // The open editor's draft is not stored if the storage is full.
    const isOpen = editor?.isOpen && editor.hasDraft && editor.path === pathOf(url);
    const draft = url.searchParams.has("edit") && (isOpen ? editor : storedDraft(pathOf(url)));
    if (draft) url.searchParams.set("base", String(draft.base));
    return url;
  },
  onRender(isNew) {
    mount();
    if (isNew) restoreScroll();
  },
  onChange: highlight,
  onError,
});

const sidebar = new Pane(ui("nav"), {
  url() {
    const url = new URL("?part=sidebar", page);
    if (search.value.trim()) url.searchParams.set("q", search.value);
    for (const path of [...openFolders].slice(-OPEN_FOLDERS_MAX)) {
      url.searchParams.append("open", path);
    }
    return url;
  },
  onError() {},
});

client.watch("/", { minGapMs: MIN_GAP_MS }, (notice) => {
  if (notice.kind === "change") refresh();
  if (notice.kind === "gap") setTimeout(refresh, notice.delayMs);
  if (notice.kind !== "state") return;
  const isLive = notice.state === "live";
  ui("state").textContent = isLive ? "live" : "offline";
  ui("state").classList.toggle("live", isLive);
  if (isLive) ui("error").hidden = true;
  // After an error the token may be revoked, and the panes must stop showing what it could read.
  if (isLive || notice.error) refresh();
});

/** @param {string} path The open document, or the empty string. */
function watchDocument(path) {
  if (documentWatch?.scopes[0] === `doc:${path}`) return;
  documentWatch?.close();
  documentWatch = path
    ? client.watch(path, {}, (notice) => notice.kind === "change" && main.refresh())
    : undefined;
}

function refresh() {
  main.refresh();
  sidebar.refresh();
}

/** @param {URL} url */
function pathOf(url) {
  // A server with a path prefix also responds without it.
  const root = url.href.startsWith(ROOT) ? new URL(ROOT).pathname : /^.*?\/library\/?/;
  return `/${decodeURIComponent(url.pathname.replace(root, ""))}`;
}

/** Sets up what the server has just rendered into the main pane. */
function mount() {
  const { title = "", path = "" } = ui("view").dataset;
  document.title = `${title} · Tidings`;
  ui("error").hidden = true;
  watchDocument(path);
  if (!editor?.isOpen) {
    const host = { refresh: () => main.refresh(), navigate };
    editor = document.getElementById("ui:text") ? new Editor(path, host) : undefined;
  }
  editor?.update();
  markOutline();
}

/**
 * @param {string} message
 * @param {number} status
 */
function onError(message, status) {
  if (status === 401 && token()) {
    setToken("");
    askForToken(message);
  } else {
    ui("error").textContent = message;
    ui("error").hidden = false;
  }
}

/** @param {Element} element */
function highlight(element) {
  if (!element.matches("#ui\\:document :is(p, li, tr, pre, h1, h2, h3, h4, h5, h6)")) return;
  const backgroundColor = getComputedStyle(element).getPropertyValue("--flash");
  element.animate([{ backgroundColor, offset: 0 }], HIGHLIGHT_MS);
}

function markOutline() {
  const links = [...ui("main").querySelectorAll(".outline a")];
  const current = links.findLast((link) => {
    const heading = document.getElementById(link.getAttribute("href")?.slice(1) ?? "");
    return heading && heading.getBoundingClientRect().top < READING_LINE_PX;
  });
  for (const link of links) link.ariaCurrent = link === current ? "location" : null;
}

/** @param {URL} url */
function navigate(url) {
  history.replaceState({ scroll: scrollY }, "");
  history.pushState(null, "", url);
  showLocation();
}

function showLocation() {
  page = new URL(location.href);
  search.value = page.searchParams.get("q") ?? search.value;
  openAncestors();
  toggleSidebar(page.searchParams.has("q"));
  main.load();
  sidebar.refresh();
}

function openAncestors() {
  let folder = "";
  for (const name of pathOf(page).split("/").slice(1, -1)) {
    folder += `/${name}`;
    openFolders.delete(folder);
    openFolders.add(folder);
  }
}

/** On a narrow screen the graph scrolls sideways, and its document is in the middle. */
function centreGraph() {
  const scroller = ui("main").querySelector(".scroller");
  if (scroller) scroller.scrollLeft = (scroller.scrollWidth - scroller.clientWidth) / 2;
}

function restoreScroll() {
  if (!editor) ui("main").focus({ preventScroll: true });
  centreGraph();
  const target = document.getElementById(decodeURIComponent(location.hash.slice(1)));
  if (target && !history.state) target.scrollIntoView();
  else scrollTo(0, history.state?.scroll ?? 0);
}

/** @param {boolean} [isOpen] */
function toggleSidebar(isOpen) {
  ui("menu").ariaExpanded = String(document.body.classList.toggle("sidebar-open", isOpen));
}

/**
 * @param {string} name
 * @param {string} [value] For the dialog's input.
 */
function showDialog(name, value = "") {
  const dialog = /** @type {HTMLDialogElement} */ (ui(name));
  const input = dialog.querySelector("input");
  dialog.showModal();
  if (input) input.value = value;
}

/** @param {string} reason */
function askForToken(reason) {
  ui("token-error").textContent = reason;
  showDialog("token-dialog", token());
}

/** @param {string} value */
function setToken(value) {
  sessionStorage.setItem("token", value);
  ui("token").textContent = value ? "Token ✓" : "Token";
  client.setToken(value);
  // The panes load again on the new connection, so no change falls between the two tokens.
  client.reconnectNow();
  refresh();
}

/** @type {Record<string, (button: HTMLElement) => void>} */
const ACTIONS = {
  close: (button) => button.closest("dialog")?.close(),
  folder({ dataset: { path = "" } }) {
    if (!openFolders.delete(path)) openFolders.add(path);
    sidebar.refresh();
  },
  help: () => showDialog("help-dialog"),
  menu: () => toggleSidebar(),
  new: () => showDialog("new-dialog", pathOf(page).replace(/[^/]*$/, "")),
  search() {
    toggleSidebar(true);
    search.focus();
    search.select();
  },
  token: () => askForToken(""),
};

/** @param {MouseEvent} event */
function onClick(event) {
  const target = event.target instanceof Element && event.target.closest("a, [data-action]");
  if (!target) return;
  if (target instanceof HTMLButtonElement) {
    const { action = "" } = target.dataset;
    return ACTIONS[action] ? ACTIONS[action](target) : editor?.run(action);
  }
  const href = target.getAttribute("href") ?? "";
  const isModified = event.ctrlKey || event.metaKey || event.shiftKey || event.altKey;
  if (isModified || !href.startsWith(ROOT)) return;
  event.preventDefault();
  navigate(new URL(href));
}

/** @param {KeyboardEvent} event */
function onKey(event) {
  const { key, target } = event;
  if (!(target instanceof Element) || target.closest("dialog") || event.isComposing) return;
  const hasModifier = event.ctrlKey || event.metaKey;
  const shortcut = document.querySelector(`[aria-keyshortcuts="${CSS.escape(key)}"]`);
  if (hasModifier && editor && (key === "s" || key === "Enter")) {
    editor.run("save");
  } else if (hasModifier || event.altKey) {
    return;
  } else if (ui("sidebar").contains(target) && onSidebarKey(key, target)) {
    // Handled.
  } else if (shortcut instanceof HTMLElement && !target.matches("input, textarea")) {
    if (shortcut === search) ACTIONS.search?.(search);
    else shortcut.click();
  } else {
    return;
  }
  event.preventDefault();
}

/**
 * Returns true if the key was used.
 * @param {string} key
 * @param {Element} target
 */
function onSidebarKey(key, target) {
  const items = [search, ...ui("nav").querySelectorAll("a")];
  const step = { ArrowDown: 1, ArrowUp: -1 }[key];
  if (step) {
    items[items.findIndex((item) => item.isSameNode(target)) + step]?.focus();
  } else if (key === "Escape") {
    search.value = "";
    sidebar.refresh();
    toggleSidebar(false);
    ui("main").focus({ preventScroll: true });
  }
  return step !== undefined || key === "Escape";
}

/** @param {SubmitEvent} event */
function onSubmit(event) {
  const form = /** @type {HTMLFormElement} */ (event.target);
  const value = form.querySelector("input")?.value.trim() ?? "";
  if (form.contains(search)) {
    event.preventDefault();
    /** @type {HTMLElement | null} */ (ui("nav").querySelector(".results a"))?.click();
  } else if (ui("token-dialog").contains(form)) {
    setToken(value);
  } else if (ui("new-dialog").contains(form)) {
    const path = value.replace(/^\/*/, "/").replace(/(\.md)?$/i, ".md");
    navigate(new URL("?edit", urlOf("library", path)));
  }
}

document.addEventListener("click", onClick);
document.addEventListener("keydown", onKey);
document.addEventListener("submit", onSubmit);
document.addEventListener("scroll", markOutline, { passive: true });
search.addEventListener("input", () => sidebar.refresh());
addEventListener("popstate", () => {
  if (location.pathname !== page.pathname || location.search !== page.search) showLocation();
});
addEventListener("beforeunload", (event) => {
  if (editor?.hasDraft || hasStoredDrafts()) event.preventDefault();
});

resolveLinks(document, page);
openAncestors();
mount();
centreGraph();
ui("nav").querySelector("[aria-current]")?.scrollIntoView({ block: "nearest" });
// The browser requested this page without the token.
if (token() && ui("main").querySelector(".notice")) main.load();
if (token()) setToken(token());
