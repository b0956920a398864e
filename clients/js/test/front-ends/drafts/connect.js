/** Makes a heading live, above the widget that `settings.widget` names. */

import { connectPage } from "@tidings/client/page";
import { readRecord } from "../../scenarios/pages/api.js";

export const root = document.getElementById("root");
export const { widget } = globalThis.settings;

/** `render` receives each version of the record. */
export function connect(render) {
  const { url, drafts, onlyReloads } = globalThis.settings;
  const heading = document.createElement("h1");
  root.before(heading);
  async function load() {
    const record = await readRecord();
    heading.textContent = record.title;
    render?.(record);
  }
  connectPage({ url, drafts, refresh: onlyReloads ? undefined : load });
  load();
}
