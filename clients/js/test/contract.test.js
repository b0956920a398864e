/**
 * The contract of the clients: every public method in six situations, against a real server.
 *
 * A cell is a test, several tests by name, or the reason why the situation cannot affect the method.
 * `write`, `read` and `subscription` fill a row with the tests in `contract/situations.js`. The cells
 * of a column run at once, so that they share one restart, one deployment and one wait for expiry.
 */

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { setTimeout } from "node:timers/promises";

import * as drizzle from "../dist/backend/adapters/drizzle.js";
import * as kysely from "../dist/backend/adapters/kysely.js";
import * as prisma from "../dist/backend/adapters/prisma.js";
import * as backend from "../dist/backend/adapters/server.js";
import { StreamWriter } from "../dist/backend/adapters/stream-writer.js";
import * as events from "../dist/events.js";
import * as main from "../dist/index.js";
import * as persist from "../dist/persist.js";
import * as stores from "../dist/store.js";
import * as sync from "./contract/backend.js";
import * as publishing from "./contract/publishing.js";
import { SharedServer } from "./contract/server.js";
import { read, subscription, write } from "./contract/situations.js";
import * as special from "./contract/special-cells.js";
import * as subjects from "./contract/subjects.js";
import { Trial } from "./contract/trial.js";
import { until } from "./support/clock.js";
import { noBinary } from "./support/tidings.js";

const { store, offlineStore } = subjects;
const server = new SharedServer();

/** Each column's event happens once, when all its cells are waiting for it or have finished. */
const COLUMNS = {
  responseLost() {},
  userChanges() {},
  credentialExpires: untilExpired,
  secondWorker() {},
  serverRestarts: () => server.crash(),
  schemaChanges: () => server.deploy(),
};

const LOCAL = "It only reads or changes the client's own state.";
const RESUBSCRIBES = "It sends only subscriptions again, and those have their own rows.";
const CHANGES_USER = "The other rows call it, in the column userChanges.";
const POSTS_SQL = "It turns an ORM's query into SQL, and sends that as server.live does.";

const offlineQuery = subscription(subjects.query(offlineStore));
const offlineMutate = write(subjects.mutate(offlineStore));
const logWatch = subscription(subjects.logWatch);
const project = subscription(subjects.project);

/** A key can name several methods. A row that is a string gives one reason for all columns. */
const TABLE = {
  "Client.watch Watch.open": subscription(subjects.watch),
  "Client.channel Channel.open": subscription(subjects.channel),
  "Channel.publish": write(subjects.clientPublish),
  "Client.setToken Store.setToken EventLog.setToken": CHANGES_USER,
  "Client.reconnectNow Watch.retry Channel.retry": RESUBSCRIBES,
  "connect Client.phase Client.lastError Client.id Client.session Client.close": LOCAL,
  "Watch.scopes Watch.cursors Watch.state Watch.close": LOCAL,
  "Channel.roster Channel.cursor Channel.state Channel.error Channel.close": LOCAL,

  "Store.query": subscription(subjects.query(store)),
  "Store.query(live)": subscription(subjects.handle),
  queryPages: subscription(subjects.pages),
  "Store.record": subscription(subjects.records(store)),
  "Store.channel": subscription(subjects.storeChannel(store)),
  "Store.channel(publish)": write(subjects.publish(store)),
  "Store.mutate": write(subjects.mutate(store)),
  "createStore Store.id Store.connection Store.subscribe Store.observe Store.close": LOCAL,
  "Store.settled": "It sends nothing, and waits for the calls in the rows of Store.mutate.",

  "Store.query(offline)": {
    ...offlineQuery,
    schemaChanges: {
      open: offlineQuery.schemaChanges,
      build: special.storedRowsFitTheirBuild,
      columns: special.storedRowsFitTheirColumns,
    },
  },
  "Store.channel(offline)": subscription(subjects.storeChannel(offlineStore)),
  "Store.channel(offline,publish)": write(subjects.publish(offlineStore)),
  "Store.mutate(offline)": {
    ...offlineMutate,
    responseLost: {
      response: offlineMutate.responseLost,
      patch: special.acknowledgedEditSurvivesReload,
    },
  },
  "OfflineStore.queue OfflineStore.countPendingWrites": {
    responseLost: special.queueSurvivesReload({ loses: "responses" }),
    userChanges: special.queueIsPrivate,
    credentialExpires: offlineMutate.credentialExpires["token lost"],
    secondWorker: special.queueListsRefusedWrite,
    serverRestarts: special.queueSurvivesReload({ loses: "responses", awaitsColumn: true }),
    schemaChanges: special.queueSurvivesReload({ loses: "requests", awaitsColumn: true }),
  },
  "Store.query(backend)": subscription(sync.query(store)),
  "Store.query(backend,offline)": subscription(sync.query(offlineStore)),
  "Store.mutate(backend)": write(sync.mutate(store)),
  "Store.mutate(backend,offline)": write(sync.mutate(offlineStore)),
  "references drizzle.defineSync kysely.defineSync prisma.defineSync":
    "The rows for a store with a backend call what it defines.",
  "drizzle.Refusal kysely.Refusal prisma.Refusal": "It is only an error.",
  refreshUser: "It calls Store.setToken with the backend's token function.",
  "createOfflineStore keyValueStorage":
    "It only opens storage. The queue's row covers what it finds there.",

  "EventLog.append": write(subjects.append),
  "EventLog.appendAtomically": write(subjects.appendAtomically),
  "EventLog.trim": write(subjects.trim),
  "EventLog.delete": write(subjects.remove),
  "EventLog.read": read(subjects.readPage),
  "EventLog.readAll": read(subjects.readAll),
  "EventLog.list": read(subjects.list),
  "EventLog.listAll": read(subjects.listAll),
  "EventLog.readLog": read(subjects.readLog),
  "EventLog.watch": {
    ...logWatch,
    secondWorker: { watches: logWatch.secondWorker, trims: special.watchReportsRemoval },
  },
  "EventLog.project": {
    ...project,
    secondWorker: {
      projects: special.twoProjectorsApplyOnce,
      deletes: special.projectionReportsRemoval,
    },
  },
  connectEventLog: LOCAL,

  "server.preload": read(subjects.preloadQuery),
  "server.live": {
    ...read(subjects.liveStatement),
    userChanges: special.handleIsPrivate,
    credentialExpires: special.expiredBackendTokenIsReported,
  },
  "server.createPublisher": LOCAL,
  "Publisher.publish": publishing.publish,
  "Publisher.publishBatch": publishing.publishBatch,
  "Publisher.publishHold": publishing.publishHold,
  "Publisher.publishHoldBatch": publishing.publishHoldBatch,
  "Publisher.endHolds": publishing.endHolds,
  "Publisher.holdStatus": publishing.holdStatus,
  "Publisher.createStream": publishing.createStream,
  "Publisher.closeStream": publishing.closeStream,
  "Publisher.stream StreamWriter.publish StreamWriter.publishBatch StreamWriter.keepAlive":
    publishing.stream,
  "drizzle.live kysely.live prisma.live": POSTS_SQL,
  "prisma.capture": "It only wraps the application's Prisma adapter, and sends nothing to Tidings.",
};

/** The exported functions, and the members of the classes that reach a server. */
function publicMethods() {
  const isClass = (value) => /^class\b/.test(String(value));
  const isData = (value) => value.prototype instanceof Error || value === main.Roster;
  const members = (type) =>
    Object.getOwnPropertyNames(type.prototype)
      .filter((name) => name !== "constructor")
      .map((name) => `${type.name}.${name}`);
  const OfflineStore = persist.createOfflineStore().constructor;
  const Publisher = backend.createPublisher().constructor;
  const classes = { OfflineStore, Publisher, StreamWriter };
  const exported = Object.values({ ...main, ...stores, ...persist, ...events, ...classes });
  const adapters = Object.entries({ server: backend, drizzle, kysely, prisma });
  return [
    ...exported
      .filter((value) => !isData(value))
      .flatMap((value) => (isClass(value) ? members(value) : [value.name])),
    ...adapters.flatMap(([entry, calls]) => Object.keys(calls).map((name) => `${entry}.${name}`)),
  ];
}

test("every public method has a row, and every cell a test or a reason", () => {
  const named = Object.keys(TABLE).flatMap((key) => key.replace(/\(.*/, "").split(" "));
  assert.deepEqual([...new Set(named)].sort(), publicMethods().sort());
  for (const [methods, row] of Object.entries(TABLE)) {
    if (typeof row === "string") continue;
    for (const column of Object.keys(COLUMNS)) assert.ok(row[column], `${methods} lacks ${column}`);
  }
});

function testsOf(column) {
  return Object.entries(TABLE).flatMap(([methods, row]) => {
    const cell = row[column];
    if (!cell || typeof cell === "string") return [];
    const variants = typeof cell === "function" ? [["", cell]] : Object.entries(cell);
    return variants.flatMap(([variant, run]) =>
      (row.transports ?? [undefined]).map((transport) => {
        const name = [methods, variant, transport].filter(Boolean).join(", ");
        return { name, transport, run };
      }),
    );
  });
}

/** Only a hang reaches it, which would otherwise keep the rest of its column waiting. */
async function deadline() {
  await setTimeout(90_000, undefined, { ref: false });
  throw new Error("the cell has not finished");
}

let trialCount = 0;

/** Starts the tests of a column, and returns each one's failure. */
function startColumn(tests, event) {
  const arrivals = [];
  const trials = [];
  let happened;
  const failures = tests.map(async ({ transport, run }) => {
    let arrive;
    arrivals.push(new Promise((resolve) => (arrive = resolve)));
    const trial = new Trial(server, ++trialCount, transport, () => {
      arrive();
      return happened;
    });
    trials.push(trial);
    await trial.proxy.listen(server.url);
    try {
      await Promise.race([run(trial), deadline()]);
      return undefined;
    } catch (error) {
      return error;
    } finally {
      arrive();
      trial.close();
    }
  });
  happened = Promise.all(arrivals).then(() => event(trials));
  return failures;
}

async function untilExpired(trials) {
  const lastExpiryMs = Math.max(...trials.map((trial) => trial.expiresAtMs));
  await until(() => Date.now() > lastExpiryMs, "the short-lived tokens expire");
  await server.checkCredentials();
}

describe("the contract of the clients", { skip: noBinary }, () => {
  before(() => server.start());
  after(() => server.stop());

  for (const [column, event] of Object.entries(COLUMNS)) {
    test(column, async (context) => {
      const tests = testsOf(column);
      const failures = startColumn(tests, event);
      for (const [index, { name }] of tests.entries()) {
        await context.test(name, async () => assert.ifError(await failures[index]));
      }
    });
  }
});
