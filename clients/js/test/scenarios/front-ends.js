/**
 * Eight ways to make the same page live. Besides its routes, each has:
 *
 * - `dataPath`, the path that its refresh requests;
 * - `morphs`, if it can update the page around a form, rather than only as a whole;
 * - `onlyReloads`, if it has no refresh, so that each change reloads the page;
 * - `canReadAgain`, if its page has `readAgain()`, which is a read by the application itself;
 * - `hasNoData`, if its refresh returns only markup;
 * - `hasVaryingResponses`, if the same data can give another response each time.
 */

import { librarySource } from "../support/page-site.js";
import { html, json, script } from "./application.js";
import { bundled, livePage, singlePage } from "./documents.js";
import { next } from "./next.js";

const MAIN = '<script src="/main.js" defer></script>';
const page = (file) => bundled(`scenarios/pages/${file}`);

/** The same page as `pages/view.jsx`. */
function view({ title, notes, comments, isLocked, rows = [] }) {
  const forms = `
    <form id="edit" method="post" action="/save">
      <input name="title" aria-label="Title" value="${title}">
      <textarea name="notes" aria-label="Notes">${notes}</textarea>
      <button>Save</button><button type="reset">Cancel</button>
    </form>
    <form id="reply" method="post" action="/save">
      <textarea name="comment" aria-label="Comment"></textarea><button>Send</button>
    </form>`;
  return `<h1>${title}</h1>
    <ol>${rows.map((row) => `<li><button>Delete</button>${row}</li>`).join("")}</ol>
    <ul id="comments">${comments.map((comment) => `<li>${comment}</li>`).join("")}</ul>
    <button id="like">Like</button>${isLocked ? "" : forms}`;
}

const pageScript = {
  dataPath: "/",
  morphs: true,
  routes: { "/main.js": page("template.js") },
  reads: { "/": (request, { record }) => livePage(request, view(record), MAIN) },
};

const fragments = {
  dataPath: "/fragment",
  morphs: true,
  routes: {
    ...pageScript.routes,
    "/htmx.js": () => script(librarySource("htmx2")),
    "/"(request) {
      const body = '<main hx-get="/fragment" hx-trigger="load"></main>';
      return livePage(request, body, `<script src="/htmx.js"></script>${MAIN}`);
    },
  },
  reads: { "/fragment": (_request, { record }) => html(view(record)) },
};

const livewireScript = bundled("../src/pages/livewire/main.ts");
const livewire = {
  dataPath: "/update",
  hasNoData: true,
  hasVaryingResponses: true,
  routes: {
    "/main.js": page("livewire.js"),
    "/tidings.js": async (_request, { tidings }) =>
      script((await livewireScript()).body.replace('"SERVER_URL"', `"${tidings.url}"`)),
  },
  reads: {
    "/"(request, { record, settings }) {
      const snapshot = JSON.stringify({ data: {}, memo: { id: request.id, name: "record" } });
      const body = `<main data-version="4">
        <div wire:id="${request.id}" wire:snapshot='${snapshot}'>${view(record)}</div></main>`;
      const head = `${settings.drafts ? '<meta name="tidings-drafts" content="off">' : ""}
        <script src="/settings.js"></script><script src="/tidings.js"></script>${MAIN}`;
      return livePage(request, body, head);
    },
    "/update"({ body }, app) {
      const [call] = JSON.parse(body).components[0].calls;
      const result = call.method === "save" ? app.save(...call.params) : json({});
      // Livewire has its validation errors in the snapshot, which is JSON in a string.
      const response = { record: view(app.record), snapshot: result.body };
      return { ...result, body: JSON.stringify(response) };
    },
  },
};

export const FRONT_ENDS = {
  "page script": pageScript,
  fragments,
  connectPage: { ...singlePage(page("connect-page.js")), canReadAgain: true },
  "connectPage without refresh": { ...singlePage(page("without-refresh.js")), onlyReloads: true },
  "TanStack Query": { ...singlePage(page("tanstack-query.jsx")), canReadAgain: true },
  SWR: { ...singlePage(page("swr.jsx")), canReadAgain: true },
  "Next.js": next,
  Livewire: livewire,
};
