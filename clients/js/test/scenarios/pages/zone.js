/** `connectPage` in a zone, which counts its pending timers as that of Angular does. */

import "zone.js";
import { connectPage } from "@tidings/client/page";
import { readRecord } from "./api.js";

const { Zone, settings } = globalThis;
const zone = Zone.current.fork({
  name: "application",
  onHasTask(_delegate, _current, _target, { macroTask }) {
    globalThis.isStable = !macroTask;
  },
});

async function refresh() {
  const { title } = await readRecord();
  document.body.innerHTML = `<h1>${title}</h1>`;
}

zone.run(() => {
  connectPage({ url: settings.url, refresh, drafts: settings.drafts });
  refresh();
});
