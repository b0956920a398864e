/** What every view has: its heading, the state of the connection, and signing in. */

import { describe, isDenied, ownToken, report } from "./api.js";
import { element, prose, update } from "./dom.js";

const REFRESH_MS = 2000;

const main = /** @type {HTMLElement} */ (document.querySelector("main"));
const state = element("span", { id: "state", className: "state", role: "status" }, "connecting");

/** The part of the page below the heading. */
export const view = element("div", "view");

/** The parameters in the page's URL. */
export const pageParams = new URLSearchParams(location.search);

/**
 * Shows the heading above an empty {@link view}.
 * @param {import("./dom.js").Child[]} title
 */
export function open(...title) {
  const account = element("button", "quiet", ownToken() ? "Sign out" : "Sign in");
  account.onclick = () => {
    if (ownToken()) signIn("");
    else if (!view.querySelector(".sign-in")) view.prepend(signInForm());
  };
  document.querySelector(".bar")?.append(state, account);
  document.querySelector(".sidebar [aria-current]")?.scrollIntoView({ block: "nearest" });
  main.replaceChildren(element("h1", "", ...title), view);
}

/** @param {string} text `live`, or what is wrong. */
export function showState(text) {
  // It describes this page's connection, and must not look like the server's health.
  const label = text === "live" ? "page is live" : text;
  update(state, label);
  state.title = label;
  state.classList.toggle("live", text === "live");
  view.classList.toggle("stale", text !== "live");
}

/** @param {string} token */
function signIn(token) {
  sessionStorage.setItem("token", token);
  location.reload();
}

/** Asks for a token. `error` is why the current one was refused. */
export function signInForm(error = "") {
  const input = element("input", {
    type: "password",
    autocomplete: "off",
    required: true,
    pattern: "\\s*[!-~]+\\s*",
    placeholder: "Token",
    ariaLabel: "Token",
  });
  const form = element(
    "form",
    "card sign-in",
    element("h2", "", "Sign in to the console"),
    prose("Create a token on the server, and paste it here. It is kept for this tab only.", "soft"),
    element("pre", "", "tidings token add --console --expires 12h"),
    element("div", "fields", input, element("button", "primary", "Sign in")),
    error && ownToken() && prose(error, "error"),
  );
  form.onsubmit = (event) => {
    event.preventDefault();
    signIn(input.value.trim());
  };
  return form;
}

export function pause() {
  return new Promise((resolve) => setTimeout(resolve, REFRESH_MS));
}

/**
 * Calls `refresh` until it succeeds, and returns its result. A caller without permission gets the
 * sign-in form in place of the view, and the promise never settles.
 * @template Result
 * @param {() => Promise<Result>} refresh
 * @returns {Promise<Result>}
 */
export async function retry(refresh) {
  for (;;) {
    try {
      const result = await refresh();
      showState("live");
      return result;
    } catch (error) {
      if (isDenied(error)) {
        update(state);
        view.classList.remove("stale");
        view.replaceChildren(signInForm(describe(error)));
        return new Promise(() => {});
      }
      showState(describe(error));
      if (!view.hasChildNodes()) view.append(prose(describe(error), "empty"));
      await pause();
    }
  }
}

/**
 * Calls `refresh` every two seconds while the tab is visible.
 * @param {() => Promise<unknown>} refresh
 */
export async function poll(refresh) {
  for (;;) {
    await retry(refresh);
    do await pause();
    while (document.hidden);
  }
}

/** The declarations, or `undefined` if the caller is not an operator. */
export function declarationsIfOperator() {
  return report("declarations").catch((error) => {
    if (!isDenied(error)) throw error;
  });
}
