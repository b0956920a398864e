/**
 * Imitates the hooks and requests of Livewire 3 or 4, as `<main data-version>` says. The real ones
 * are not on npm. A component shows the text that the server returns for its name.
 */

const isVersion4 = document.querySelector("main").dataset.version === "4";
const hooks = [];
const components = new Map();
const pending = new Map();
/** The commits of each request. */
export const sent = [];
/** A page whose components have more than a text replaces `show`. */
export const renderer = {
  show(el, html) {
    el.firstChild.textContent = html;
  },
};

function trigger(name, event) {
  for (const [own, callback] of hooks) if (own === name) callback(event);
}

function initialise(el) {
  const snapshot = JSON.parse(el.getAttribute("wire:snapshot"));
  const { id, name } = snapshot.memo;
  const $refresh = () => call(name, isVersion4 ? "$refresh" : undefined);
  const component = { id, name, el, snapshot, $wire: { $refresh } };
  components.set(name, component);
  trigger("component.init", { component, cleanup() {} });
}

export function call(name, method, ...params) {
  if (!pending.size) setTimeout(send);
  return new Promise((resolve, reject) => pending.set(name, { method, params, resolve, reject }));
}

async function send() {
  const batch = [...pending].map(([name, action]) => {
    const component = components.get(name);
    const draft = component.el.querySelector(":scope > input")?.value;
    const commit = {
      snapshot: JSON.stringify(component.snapshot),
      updates: draft ? { draft } : {},
      calls: action.method ? [{ method: action.method, params: action.params }] : [],
    };
    return { component, commit, ...action };
  });
  pending.clear();
  const triggerCommits = () => batch.map((event) => trigger("commit", event));
  if (!isVersion4) triggerCommits();
  const body = JSON.stringify({ components: batch.map(({ commit }) => commit) });
  const options = { method: "POST", body, headers: { "X-Livewire": "1" } };
  const url = `/update?${batch.map(({ component }) => component.name)}`;
  const on = {};
  const respond = (callback) => Object.assign(on, { response: callback });
  const fail = (callback) => Object.assign(on, { failure: callback });
  trigger("request", { url, options, respond, fail });
  if (isVersion4) triggerCommits();
  sent.push(JSON.parse(options.body).components);

  const response = await fetch(url, options);
  on.response?.({ response });
  if (response.redirected) location.href = response.url;
  else if (response.ok) render(batch, await response.json());
  else report(batch, response.status, on.failure);
}

function render(batch, texts) {
  for (const { component, commit, resolve } of batch) {
    const html = texts[component.name];
    const input = component.el.querySelector(":scope > input");
    trigger("effect", { component, effects: { html } });
    if (html) renderer.show(component.el, html);
    // The server's value wins over one that Livewire believes to have sent.
    if (input && commit.updates.draft) input.value = "";
    resolve();
  }
}

function report(batch, status, onFailure) {
  let isPrevented = false;
  const preventDefault = () => {
    isPrevented = true;
  };
  if (isVersion4) for (const { reject } of batch) reject({ status });
  onFailure?.({ status, preventDefault });
  if (!isPrevented) document.body.append(document.createElement("dialog"));
}

function initialiseNew() {
  for (const el of document.querySelectorAll("[wire\\:id]")) {
    if (![...components.values()].some((component) => component.el === el)) initialise(el);
  }
}

globalThis.Livewire = { all: () => [...components.values()], hook: (...hook) => hooks.push(hook) };
document.dispatchEvent(new Event("livewire:init"));
initialiseNew();
new MutationObserver(initialiseNew).observe(document.body, { subtree: true, childList: true });
