/** The documents and scripts from which a front end's routes are made. */

import { join } from "node:path";

import { build } from "esbuild";

import { html, json, script } from "./application.js";

/** A document with a recorder's tag, and so with the page's script, if `request` is recorded. */
export function livePage({ id }, body, head = "") {
  const tag = `<meta name="tidings-recording" content="${id}">
    <script src="/_tidings/loader" data-tidings-recorder></script>`;
  return html(
    `<!doctype html><html><head>${id ? tag : ""}${head}</head><body>${body}</body></html>`,
  );
}

/** The front end of an empty document, whose script is the route `main` and reads `/record`. */
export function singlePage(main, { head = "", routes, reads } = {}) {
  const document = `<!doctype html><head>${head}<script src="/settings.js"></script></head>
    <body><div id="root"></div><script src="/main.js"></script></body>`;
  return {
    dataPath: "/record",
    routes: { "/": () => html(document), "/main.js": main, ...routes },
    reads: { "/record": (_request, { record }) => json(record), ...reads },
  };
}

/** The route of a production bundle, with the client's sources. `entry` is relative to `test`. */
export function bundled(entry, options) {
  let result;
  return async () => {
    result ??= build({
      entryPoints: [join(import.meta.dirname, "..", entry)],
      alias: { "@tidings/client": join(import.meta.dirname, "../../src") },
      define: { "process.env.NODE_ENV": '"production"', "process.env": "{}" },
      loader: { ".css": "empty" },
      jsx: "automatic",
      bundle: true,
      write: false,
      ...options,
    });
    return script((await result).outputFiles[0].text);
  };
}
