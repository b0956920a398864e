/**
 * The entry of `/v1/recordings/script.js`. To read the script, start with `page.ts`, which decides
 * when to refetch and to reload, and `view.ts`, which shows a response.
 */

import { finishReload } from "../refetch/status/reload.js";
import { guardWrites } from "../refetch/write-guard.js";
import { reportTurboWrites } from "./libraries.js";
import { LivePage } from "./page.js";
import { watchSubmittedForms } from "./reader/flash.js";
import { watchInput } from "./reader/input.js";
import { watchFolded } from "./reader/unfolded.js";
import { untraced } from "./trace.js";

/** Turbo and htmx run the script again with each page that they load. */
const STARTED = Symbol.for("tidings.page");

if (!(STARTED in globalThis)) {
  Object.assign(globalThis, { [STARTED]: true });
  const { src } = document.currentScript as HTMLScriptElement;
  const start = () => {
    finishReload();
    new LivePage(new URL("../..", src).href).start();
  };
  untraced(guardWrites);
  reportTurboWrites();
  watchInput();
  watchFolded();
  watchSubmittedForms();
  // This precedes deferred scripts and DOMContentLoaded, which may change the page.
  if (document.readyState !== "loading") start();
  else document.addEventListener("readystatechange", start, { once: true });
}
