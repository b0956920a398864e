/** The pages of `drafts.test.js`. Each is a front end with its `settings`. */

import { readFile } from "node:fs/promises";
import { join } from "node:path";

import { reply } from "../../scenarios/application.js";
import { bundled, livePage, singlePage } from "../../scenarios/documents.js";
import { buildWith } from "../build.js";
import { outDir } from "../superforms/out-dir.js";

const bundle = (file) => bundled(`front-ends/drafts/${file}`);
const scriptTag = (path) => `<script src="${path}"></script>`;
const styleTag = (path) => `<link rel="stylesheet" href="${path}">`;

function filesIn(folder) {
  return async ({ path }) => {
    const body = await readFile(join(import.meta.dirname, "..", folder, path), "utf8");
    return reply(`text/${path.endsWith(".css") ? "css" : "javascript"}; charset=utf-8`, body);
  };
}

const routes = { "/shoelace.js": bundle("shoelace.js"), "*": filesIn("node_modules") };

/** Returns a function that makes a page with `connectPage` for a widget. */
function widgetsOf(file, head) {
  const frontEnd = singlePage(bundle(file), { head, routes });
  return (widget, settings) => ({ ...frontEnd, settings: { widget, ...settings } });
}

export const react = widgetsOf("react.jsx");
export const vuetify = widgetsOf("vuetify.js", styleTag("/vuetify/dist/vuetify.min.css"));
export const markup = widgetsOf("markup.js");
export const shoelace = widgetsOf("markup.js", scriptTag("/shoelace.js"));
export const codeMirror = widgetsOf(
  "markup.js",
  scriptTag("/codemirror/lib/codemirror.js") + styleTag("/codemirror/lib/codemirror.css"),
);
export const tinymce = widgetsOf("markup.js", scriptTag("/tinymce/tinymce.min.js"));

/** A page with the page's script, at `/` and `/other`. `render` takes the record and the path. */
export function template(render, head) {
  const read = (request, { record }) => livePage(request, render(record, request.path), head);
  return { routes, reads: { "/": read, "/other": read } };
}

export const SHOELACE_HEAD = '<script src="/shoelace.js" defer></script>';
export const UNPOLY_HEAD = scriptTag("/unpoly/unpoly.min.js") + styleTag("/unpoly/unpoly.min.css");

const KIT_OUTPUT = `superforms/${outDir}/output`;
let kit;

async function startKit() {
  await buildWith("vite", "superforms");
  const { Server } = await import(`../${KIT_OUTPUT}/server/index.js`);
  const { manifest } = await import(`../${KIT_OUTPUT}/server/manifest.js`);
  const server = new Server(manifest);
  await server.init({ env: {} });
  return server;
}

async function renderWithKit({ method, url, headers, body }, app) {
  const request = new Request(app.url + url, { method, headers, body: body || undefined });
  const before = JSON.stringify(app.record);
  const response = await (await kit).respond(request, { platform: app });
  const result = reply(response.headers.get("content-type"), await response.text());
  const hasWritten = JSON.stringify(app.record) !== before;
  if (method !== "GET" && !hasWritten) result.headers["tidings-wrote"] = "0";
  return { ...result, status: response.status };
}

export const superforms = {
  prepare: () => (kit ??= startKit()),
  routes: { "*": filesIn(`${KIT_OUTPUT}/client`) },
  reads: { "/": renderWithKit, "/__data.json": renderWithKit },
};
