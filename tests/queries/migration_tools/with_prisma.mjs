// Migrates the database of `test_maintenance.py` with the WebAssembly build of Prisma's schema
// engine, and prints its models. The native engine is not on npm.

import { readFileSync } from "node:fs";
import { createRequire } from "node:module";

const require = createRequire(new URL("../../../clients/js/package.json", import.meta.url));
const { PrismaPg } = require("@prisma/adapter-pg");
const {
  ColumnTypeEnum,
  bindMigrationAwareSqlAdapterFactory,
} = require("@prisma/driver-adapter-utils");

const bindingsPath = require.resolve("@prisma/schema-engine-wasm/schema_engine_bg");
const bindings = await import(bindingsPath);
const code = readFileSync(bindingsPath.replace(/js$/, "wasm"));
const { instance } = await WebAssembly.instantiate(code, { "./schema_engine_bg.js": bindings });
bindings.__wbg_set_wasm(instance.exports);
instance.exports.__wbindgen_start();

const SOURCE = 'datasource db {\n  provider = "postgresql"\n}';
const SCRIPTS = [
  `alter table notes add rank integer default 0, alter n type bigint;
  alter table notes rename body to text;
  alter table tags add doubled integer generated always as (n * 2) stored;
  update tags set n = 2;
  drop table drafts`,
  "create index concurrently notes_n on notes (n)",
  `${process.env.BEFORE}
  alter table orders drop constraint orders_pkey;
  update orders set n = 2;
  alter table orders add primary key (id, n);
  ${process.env.AFTER}`,
];

const CHAR_OID = 18;
const TEXT_OID = 25;

/** The adapter splits a `DO` block at its semicolons, and lacks the catalog's type `"char"`. */
class MigrationAdapter extends PrismaPg {
  async connect() {
    const adapter = await super.connect();
    adapter.executeScript = async (script) => {
      await adapter.underlyingDriver().query(script);
    };
    const { queryRaw } = adapter;
    adapter.queryRaw = async (query) => {
      const { fields, rows } = await adapter.performIO(query);
      const isChar = fields.map((field) => field.dataTypeID === CHAR_OID);
      for (const field of fields.filter((_, index) => isChar[index])) field.dataTypeID = TEXT_OID;
      const result = await queryRaw.call({ performIO: () => ({ fields, rows }) }, query);
      const columnTypes = result.columnTypes.map((type, index) =>
        isChar[index] ? ColumnTypeEnum.Character : type,
      );
      return { ...result, columnTypes };
    };
    return adapter;
  }
}

const factory = new MigrationAdapter({ max: 1, allowExitOnIdle: true });
const engine = await bindings.SchemaEngine.new(
  { datamodels: [["schema.prisma", SOURCE]] },
  () => {},
  bindMigrationAwareSqlAdapterFactory(factory),
);
const migrationsList = {
  baseDir: ".",
  lockfile: { path: "migration_lock.toml", content: null },
  shadowDbInitScript: "",
  migrationDirectories: ["", ...SCRIPTS].map((value, index) => ({
    path: String(index),
    migrationFile: { path: "migration.sql", content: { tag: "ok", value } },
  })),
};
await engine.markMigrationApplied({ migrationName: "0", migrationsList });
const filters = { externalTables: [], externalEnums: [] };
console.log(await engine.applyMigrations({ migrationsList, filters }));
const { schema } = await engine.introspect({
  schema: { files: [{ path: "schema.prisma", content: SOURCE }] },
  baseDirectoryPath: ".",
  force: false,
  compositeTypeDepth: 0,
  namespaces: null,
});
console.log(schema.files[0].content);
