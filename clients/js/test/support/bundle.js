/** Bundles test pages, compiling their Vue and Svelte components. */

import { readFile } from "node:fs/promises";
import { createRequire } from "node:module";
import { fileURLToPath } from "node:url";

import { build } from "esbuild";

/** Bundles a module of this folder as a script that defines the global `app`. */
export function bundlePage(name) {
  return bundle(name, false, { globalName: "app" });
}

/** Loads a module of this folder, with its components compiled for the server. */
export async function importForServer(name) {
  const code = await bundle(name, true, { platform: "node", format: "cjs", external: ["vue"] });
  const module = { exports: {} };
  new Function("module", "require", code)(module, createRequire(import.meta.url));
  return module.exports;
}

async function bundle(name, isServer, options) {
  const setup = (builder) =>
    builder.onLoad({ filter: /\.(svelte|vue)$/ }, async ({ path }) => {
      const compile = path.endsWith(".vue") ? compileVue : compileSvelte;
      return { contents: await compile(await readFile(path, "utf8"), path, isServer) };
    });
  const { outputFiles } = await build({
    entryPoints: [fileURLToPath(new URL(name, import.meta.url))],
    bundle: true,
    write: false,
    // Development builds warn of hydration mismatches.
    conditions: ["development"],
    define: {
      __VUE_OPTIONS_API__: "false",
      __VUE_PROD_DEVTOOLS__: "false",
      __VUE_PROD_HYDRATION_MISMATCH_DETAILS__: "true",
    },
    plugins: [{ name: "components", setup }],
    ...options,
  });
  return outputFiles[0].text;
}

async function compileVue(source, filename, isServer) {
  const { compileScript, parse } = await import("vue/compiler-sfc");
  const options = { id: filename, inlineTemplate: true, templateOptions: { ssr: isServer } };
  return compileScript(parse(source, { filename }).descriptor, options).content;
}

async function compileSvelte(source, filename, isServer) {
  const { compile } = await import("svelte/compiler");
  return compile(source, { filename, generate: isServer ? "server" : "client" }).js.code;
}
