/** Recognises a database driver or an ORM by its members, since this package imports none. */

import {
  type BetterSqlite3,
  instrumentBetterSqlite3,
  instrumentBetterSqlite3Class,
} from "./drivers/better-sqlite3.js";
import { hasMethods } from "./drivers/hooks.js";
import { instrumentLibsql, type Libsql } from "./drivers/libsql.js";
import { instrumentMariadbPool } from "./drivers/mariadb.js";
import { instrumentMysql2 } from "./drivers/mysql2.js";
import { instrumentNodeSqlite, type NodeSqlite } from "./drivers/node-sqlite.js";
import {
  instrumentPgClient,
  instrumentPgModule,
  instrumentPgPool,
  type PgClient,
  type PgModule,
  type PgPool,
} from "./drivers/pg.js";
import { instrumentPostgresJs, type PostgresJs } from "./drivers/postgres-js.js";
import { instrumentPrisma, type Prisma } from "./drivers/prisma.js";
import { instrumentEffects } from "./read-only/effects.js";
import { instrumentation } from "./statements.js";

/**
 * Makes recordings include the statements of a database client, and returns that same client.
 *
 *     const pool = instrument(new Pool(config));
 *     const prisma = instrument(new PrismaClient({ adapter }));
 *
 * It also takes the `pg` module or one of its clients, Postgres.js, mysql2, `node:sqlite`,
 * better-sqlite3, libSQL, and an instance of Drizzle, Knex, TypeORM or Sequelize. A second call
 * changes nothing.
 *
 * The mail of a Nodemailer transporter and the jobs of a BullMQ queue then count as writes.
 */
export function instrument<Client extends object>(client: Client): Client {
  if (instrumentEffects(client)) return client;
  if (!instrumentDriver(client) && !instrumentOrm(client)) {
    throw new TypeError(
      "instrument() does not support this object; pass a PrismaClient, the `pg` module or its " +
        "Pool or Client, a client of Postgres.js, mysql2, node:sqlite, better-sqlite3 or " +
        "@libsql/client, or an instance of Drizzle, Knex, TypeORM or Sequelize that uses one of " +
        "those drivers. For Kysely, pass the pool or database of its dialect. It also takes a " +
        "transporter of Nodemailer and a queue of BullMQ",
    );
  }
  instrumentation().isUsed = true;
  return client;
}

function instrumentDriver(driver: unknown): boolean {
  const { Client, Pool, prototype, protocol } = Object(driver);
  if (isPgClient(Client?.prototype) && hasMethods(Pool?.prototype, "connect", "query")) {
    instrumentPgModule(driver as PgModule);
  } else if (isPgClient(Client?.prototype) && hasMethods(driver, "connect", "query")) {
    instrumentPgPool(driver as PgPool);
  } else if (isPgClient(driver)) {
    instrumentPgClient(driver as PgClient);
  } else if (typeof driver === "function" && hasMethods(driver, "unsafe", "reserve", "listen")) {
    instrumentPostgresJs(driver as unknown as PostgresJs);
  } else if (isBetterSqlite3(driver)) {
    instrumentBetterSqlite3(driver as BetterSqlite3);
  } else if (isBetterSqlite3(prototype)) {
    instrumentBetterSqlite3Class({ prototype });
  } else if (hasMethods(driver, "prepare", "exec", "createSession")) {
    instrumentNodeSqlite(driver as NodeSqlite);
  } else if (protocol && hasMethods(driver, "execute", "executeMultiple", "transaction")) {
    instrumentLibsql(driver as Libsql);
  } else {
    return instrumentMysql2(driver);
  }
  return true;
}

function isPgClient(value: unknown): boolean {
  return hasMethods(value, "connect", "query") && hasMethods(Object(value).constructor, "Query");
}

/** The package `libsql` imitates these methods, but its statements do not reveal their text. */
function isBetterSqlite3(value: unknown): boolean {
  return hasMethods(value, "prepare", "pragma", "unsafeMode") && !hasMethods(value, "sync");
}

function instrumentOrm(value: unknown): boolean {
  const orm = Object(value);
  if (orm._requestHandler?.dataloader?.options) {
    instrumentPrisma(
      orm as Prisma,
      (driver) => instrumentDriver(driver) || instrumentMariadbPool(driver),
    );
    return true;
  }
  // Drizzle's `withReplicas`.
  if (orm.$primary) return [orm.$primary, orm.$replicas].flat().every(instrumentOrm);
  const drizzle = orm.$client ?? orm.session?.client;
  const knex = orm.client?.driver;
  const typeOrm = orm.driver?.postgres ?? orm.driver?.mysql ?? orm.driver?.sqlite;
  const sequelize = orm.connectionManager?.lib;
  return instrumentDriver(drizzle ?? knex ?? typeOrm ?? sequelize);
}
