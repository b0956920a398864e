/**
 * The entry of `/v1/recordings/script.js`. To read the script, start with `page.ts`, which decides
 * when to refetch and to reload, and `view.ts`, which shows a response.
 */

import { untraced } from "../refetch/dom.js";
import { finishReload, guardPointedTarget } from "../refetch/status/reload.js";
import { watchFilledForms } from "./forms/filled.js";
import { finishRestore } from "./forms/restore.js";
import { reportTurboWrites } from "./libraries.js";
import { LivePage } from "./page.js";
import { watchSubmittedForms } from "./reader/flash.js";
import { watchOpening } from "./reader/in-use.js";
import { watchInput } from "./reader/input.js";

/** Turbo and htmx run the script again with each page that they load. */
const STARTED = Symbol.for("tidings.page");

if (!(STARTED in globalThis)) {
  Object.assign(globalThis, { [STARTED]: true });
  const { src } = document.currentScript as HTMLScriptElement;
  const start = () => {
    guardPointedTarget();
    finishReload();
    finishRestore();
    new LivePage(new URL("../..", src).href).start();
  };
  reportTurboWrites();
  untraced(watchInput);
  watchOpening();
  watchFilledForms();
  watchSubmittedForms();
  // This precedes deferred scripts and DOMContentLoaded, which may change the page.
  if (document.readyState !== "loading") start();
  else document.addEventListener("readystatechange", start, { once: true });
}
