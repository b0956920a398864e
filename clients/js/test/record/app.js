/**
 * The application of the scenarios that every recorder passes: `node app.js ORM FRAMEWORK`.
 * tests/recorders/README.md describes its routes.
 */

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { appendFileSync } from "node:fs";
import { createServer } from "node:http";
import { json } from "node:stream/consumers";
import { setImmediate } from "node:timers/promises";
import { promisify } from "node:util";
import { follow, liveHandler, liveMiddleware, record, scriptTag } from "@tidings/client/record";
import { ORMS } from "./orms.js";

const [ormName, frameworkName] = process.argv.slice(2);
const { db, queries, transaction, setTenant, raw } = await ORMS[ormName](process.env.DATABASE_URL);

async function readTeam(db, id, isFiltered = false) {
  const team = await queries(db).team(id);
  if (!team) return undefined;
  await setImmediate();
  const notes = await queries(db).notes(id, isFiltered);
  return { name: team.name, titles: notes.map((note) => note.title) };
}

const EFFECTS_FILE = `${process.env.TMPDIR}/effects`;
const EFFECTS = {
  worker() {
    follow([]);
    return promisify(execFile)("sh", ["-c", 'echo worker >> "$0"', EFFECTS_FILE]);
  },
  request: () => fetch(`http://127.0.0.1:${process.env.PORT}/receive/0`, { method: "POST" }),
};

/** Each takes a number, its text, `{ query, response }`, and returns JSON, or undefined for 404. */
const ROUTES = {
  teams: (id) => readTeam(db, id),
  transaction: (id) => transaction((tx) => readTeam(tx, id)),
  values: (id) => readTeam(db, id, true),
  async error(id) {
    await readTeam(db, id);
    throw new Error("the scenario's exception");
  },
  async caught(id) {
    const [draft] = await raw(`select title from drafts where id = ${id}`).catch(() => []);
    return { title: draft?.title ?? null };
  },
  async many(id) {
    for (let note = 1; note <= 1100; note++) await queries(db).note(note);
    return readTeam(db, id);
  },
  async write(id) {
    await queries(db).visit("hunter2");
    return readTeam(db, id);
  },
  async literal(id) {
    for (const last of [70002, 70003]) {
      await raw(`update counters set label = 'hunter2' /* hunter2 */ where id <= ${last}`);
    }
    await raw("delete from counters where id = 0");
    return readTeam(db, id);
  },
  async run(_id, hex, { query }) {
    const running = raw(String(Buffer.from(hex, "hex")));
    await (query.has("caught") ? running.catch(() => {}) : running);
    return readTeam(db, 70001);
  },
  async effect(_id, name) {
    await EFFECTS[name]();
    return readTeam(db, 70001);
  },
  receive() {
    appendFileSync(EFFECTS_FILE, "request\n");
    return {};
  },
  async late(id, _text, { response }) {
    const team = await readTeam(db, id);
    const write = async () => {
      await raw("delete from visits where id = 0");
      await raw("delete from counters where id = 0");
    };
    if (response) response.on("close", write);
    else void write();
    return team;
  },
  own(_id, hex) {
    const sql = String(Buffer.from(hex, "hex"));
    const texts = Array.from({ length: 1005 }, (_, index) => sql.replace("NUMBER", index + 1));
    for (const text of new Set(texts)) record(text);
    return {};
  },
  async undone(id) {
    await transaction((tx) => raw("update counters set views = views where id <= 70002", tx));
    const failing = async (tx) => {
      await raw("update counters set label = ''", tx);
      throw new Error("rolled back");
    };
    await assert.rejects(transaction(failing), /rolled back/);
    await transaction(async (tx) => {
      for (const sql of ["savepoint a", "delete from counters", "rollback to a"]) {
        await raw(sql, tx);
      }
    });
    return readTeam(db, id);
  },
  async refused(id) {
    const failing = async (tx) => {
      await raw("update counters set label = ''", tx);
      throw new Error("rolled back");
    };
    await assert.rejects(transaction(failing), /rolled back/);
    await assert.rejects(async () => raw("insert into visits values (1, '')"));
    return readTeam(db, id);
  },
  async partly(id) {
    await transaction(async (tx) => {
      for (const sql of ["savepoint a", "delete from counters", "rollback to savepoint a"]) {
        await raw(sql, tx);
      }
    });
    return readTeam(db, id);
  },
  async counted(id) {
    await raw(`update counters set views = views + 1 where id = ${id}`);
    const [{ views, label }] = await raw(`select views, label from counters where id = ${id}`);
    return { views: Number(views), label };
  },
  tenant: (id) =>
    transaction(async (tx) => {
      await setTenant(tx);
      return readTeam(tx, id);
    }),
};

async function* streamJson(read) {
  yield " ";
  await setImmediate();
  yield JSON.stringify(await read());
}

async function writeStream(response, read) {
  for await (const chunk of streamJson(read)) response.write(chunk);
  response.end();
}

/** Returns the function that reads a route's JSON, and whether the response streams. */
function prepare(name, text, url, response) {
  const query = new URLSearchParams(url.split("?")[1]);
  const route = name === "stream" ? ROUTES.teams : ROUTES[name];
  return {
    read: () => route?.(Number(text), text, { query, response }),
    isStream: name === "stream" || query.has("stream"),
  };
}

async function accountRoutes(express) {
  const { default: session } = await import("express-session");
  const { default: cookieSession } = await import("cookie-session");
  const sessions = ormName === "knex-pg" ? cookieSession : session;
  let cached;
  return express
    .Router()
    .use(sessions({ secret: "scenarios", rolling: true, resave: false, saveUninitialized: false }))
    .get("/login", ({ session, query }, response) => {
      session.passport = { user: query.user };
      response.redirect("/account/plain");
    })
    .get("/plain", (_request, response) => response.send(scriptTag()))
    .get("/logout", (request, response) => {
      if (request.session.destroy) return request.session.destroy(() => response.end());
      request.session = null;
      response.end();
    })
    .all(["/renew", "/extend"], ({ session }, response) => {
      if (sessions === cookieSession) session.nowInMinutes = (session.nowInMinutes ?? 0) + 1;
      response.send(scriptTag());
    })
    .get("/rotate", ({ session }, response) => {
      session.number = (session.number ?? 0) + 1;
      response.send(`${scriptTag()}|${session.number}`);
    })
    .get("/store", ({ session, query }, response) => {
      const earlier = session.stored;
      session.stored = JSON.parse(query.json);
      response.json([earlier]);
    })
    .get("/assign", ({ session, query }, response) => {
      const [values, removed] = JSON.parse(query.json);
      Object.assign(session, values);
      for (const key of removed) delete session[key];
      response.send(scriptTag());
    })
    .get("/document", ({ session, query }, response) => {
      session.csrfToken ??= crypto.randomUUID();
      response.send(`<!doctype html>${query.head ?? ""}${session.csrfToken}`);
    })
    .get("/grant", ({ session }, response) => {
      session.once = true;
      response.end();
    })
    .get("/download", ({ session }, response) => {
      const { once } = session;
      delete session.once;
      response.sendStatus(once ? 200 : 403);
    })
    .get("/cart", ({ session }, response) => {
      session.cart ??= [];
      response.json(session.cart.push("tea"));
    })
    .get("/public", (_request, response) => {
      const html = scriptTag();
      response.set("Cache-Control", "public, max-age=60").send(html);
    })
    .get("/cached", (_request, response) => {
      cached ??= scriptTag();
      response.send(cached);
    })
    .get("/form", ({ session, headers }, response) => {
      session.csrfToken ??= crypto.randomUUID();
      response.send([scriptTag(), session.csrfToken, headers["tidings-refetch"]].join("|"));
    })
    .post("/form", ({ session, headers }, response) =>
      response.sendStatus(session.csrfToken === headers["x-csrf-token"] ? 200 : 403),
    );
}

const FRAMEWORKS = {
  async hono() {
    const { getRequestListener } = await import("@hono/node-server");
    const { Hono } = await import("hono");
    const app = new Hono();
    for (const name of [...Object.keys(ROUTES), "stream"]) {
      app.all(`/${name}/:id`, async (context) => {
        const { read, isStream } = prepare(name, context.req.param("id"), context.req.url);
        if (isStream) {
          const chunks = ReadableStream.from(streamJson(read));
          return new Response(chunks.pipeThrough(new TextEncoderStream()));
        }
        const team = await read();
        return team ? context.json(team) : context.notFound();
      });
    }
    app.post("/search", async (context) => {
      const { team } = await context.req.json();
      return context.json(await readTeam(db, team));
    });
    return getRequestListener(liveHandler(app.fetch));
  },

  async express() {
    const { default: express } = await import("express");
    const app = express();
    app.use(liveMiddleware({ pages: true }));
    app.locals.tidingsScript = scriptTag;
    app.set("views", import.meta.dirname).set("view engine", "ejs");
    app.use("/account", await accountRoutes(express));
    app.post("/search", express.json(), async ({ body }, response) => {
      response.json(await readTeam(db, body.team));
    });
    app.get("/fragment/:id", async ({ params }, response) => {
      const { name } = await readTeam(db, Number(params.id));
      response.type("text/vnd.turbo-stream.html").send(name);
    });
    app.get("/report/:id", async ({ params }, response) => {
      const { name } = await readTeam(db, Number(params.id));
      response.send(`<!doctype html><html><body>${name}</body></html>`);
    });
    app.all("/page/:id", async ({ params, query }, response) => {
      if (query.header) response.set(query.header, query.value);
      const team = await readTeam(db, Number(params.id));
      response.status(team ? 200 : 404).render("page", { name: team?.name });
    });
    for (const name of [...Object.keys(ROUTES), "stream"]) {
      app.all(`/${name}/:id`, async ({ params, url }, response) => {
        const { read, isStream } = prepare(name, params.id, url, response);
        if (isStream) return writeStream(response, read);
        const team = await read();
        return team ? response.json(team) : response.sendStatus(404);
      });
    }
    return app;
  },

  http: () =>
    liveHandler(async (request, response) => {
      const [, name, id] = request.url.split(/[/?]/);
      const { read, isStream } = prepare(name, id, request.url, response);
      if (isStream) return writeStream(response, read);
      try {
        const search = async () => readTeam(db, (await json(request)).team);
        const team = await (name === "search" ? search() : read());
        response.writeHead(team ? 200 : 404, { "Content-Type": "application/json" });
        response.end(JSON.stringify(team));
      } catch (error) {
        console.error(error);
        response.writeHead(500).end();
      }
    }),
};

createServer(await FRAMEWORKS[frameworkName]()).listen(Number(process.env.PORT), "127.0.0.1");
