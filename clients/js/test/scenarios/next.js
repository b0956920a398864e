/**
 * A production build of `next-app`, behind each scenario's application. Since they share it, it
 * renders placeholders for the recording's ID and for the address of Tidings.
 */

import { cp } from "node:fs/promises";
import { createServer } from "node:http";
import { join } from "node:path";

import { NextApp } from "../support/next-app.js";
import { listen } from "../support/recorder-proxy.js";
import { reply } from "./application.js";

const ID = "placeholder-of-the-recording";
const PUBLIC_URL = "/placeholder-of-tidings";
const SHARED_FILES = {
  "pages/view.jsx": "app/view.jsx",
  "pages/api.js": "app/api.js",
  "../record/next-app/instrumentation.js": "instrumentation.js",
  "../record/next-app/next.config.js": "next.config.js",
};

const nextApp = new NextApp();
const recordings = createServer((_request, response) => response.end(JSON.stringify({ id: ID })));
let started;

async function start() {
  const variables = {
    TIDINGS_URL: await listen(recordings),
    TIDINGS_PUBLIC_URL: PUBLIC_URL,
    TIDINGS_TIMEOUT_S: "60",
  };
  await nextApp.install(variables, "test/scenarios/next-app");
  for (const [from, to] of Object.entries(SHARED_FILES)) {
    await cp(join(import.meta.dirname, from), join(nextApp.folder, to));
  }
  await nextApp.build();
  return nextApp.start();
}

async function forward(request, app) {
  // This header takes the place of a database.
  const scenario = JSON.stringify({ record: app.record, settings: app.settings });
  const headers = { ...request.headers, "accept-encoding": "identity", "x-scenario": scenario };
  const response = await fetch((await started) + request.url, { headers });
  const text = await response.text();
  const body = text.replaceAll(ID, request.id).replaceAll(PUBLIC_URL, app.tidings.url);
  return { ...reply(response.headers.get("content-type"), body), status: response.status };
}

export const next = {
  dataPath: "/",
  hasVaryingResponses: true,
  routes: { "*": forward },
  reads: { "/": forward },
  prepare: () => (started ??= start()),
  async stop() {
    await nextApp.stop();
    recordings.close();
  },
};
