/**
 * A Prisma client, by default for the scenarios. Each fixture is the `config` object that
 * `prisma generate` writes to `internal/class.ts` for its `inlineSchema`, which spares the CLI.
 */

import { readFileSync } from "node:fs";
import { getPrismaClient } from "@prisma/client/runtime/client";

export function prismaClass(provider, schema = "prisma-notes", previewFeatures = ["typedSql"]) {
  const compiler = `@prisma/client/runtime/query_compiler_fast_bg.${provider}`;
  // That of MySQL differs from Postgres's only in its provider.
  const name = `${schema}-${provider === "mysql" ? "postgresql" : provider}`;
  const fixture = readFileSync(new URL(`../fixtures/${name}.json`, import.meta.url), "utf8");
  const config = JSON.parse(fixture.replaceAll("postgresql", provider));
  return getPrismaClient({
    ...config,
    inlineSchema: config.inlineSchema.replace('["typedSql"]', JSON.stringify(previewFeatures)),
    compilerWasm: {
      importName: "./query_compiler_fast_bg.js",
      getRuntime: () => import(`${compiler}.mjs`),
      async getQueryCompilerWasmModule() {
        const { wasm } = await import(`${compiler}.wasm-base64.mjs`);
        return new WebAssembly.Module(Buffer.from(wasm, "base64"));
      },
    },
  });
}
