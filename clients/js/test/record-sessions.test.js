/** What a refetch does to the sessions of express-session, cookie-session and Auth.js. */

import assert from "node:assert/strict";
import { AsyncResource } from "node:async_hooks";
import { createCipheriv, hkdfSync, randomBytes } from "node:crypto";
import { createServer } from "node:http";
import { after, before, describe, test } from "node:test";
import { promisify } from "node:util";

import { Auth } from "@auth/core";
import { encode } from "@auth/core/jwt";
import Database from "better-sqlite3";
import cookieSession from "cookie-session";
import express from "express";
import session from "express-session";

import { instrument, liveHandler, liveMiddleware } from "../dist/record.js";
import { captureWarnings } from "./record/support.js";
import { listen } from "./support/recorder-proxy.js";

const REFETCH = { "Tidings-Refetch": "1" };

const STARTED = JSON.stringify({ id: "id", allow_writes: [["*", "tokens", "*"]] });

const tidings = createServer((_request, response) => response.end(STARTED));
before(async () => {
  Object.assign(process.env, { TIDINGS_URL: await listen(tidings), TIDINGS_TIMEOUT_S: "60" });
});
after(() => tidings.close().closeAllConnections());

/** Returns a function that calls `send` with the cookies so far. */
function withCookies(send, jar = new Map()) {
  return async (headers) => {
    const Cookie = [...jar].map((pair) => pair.join("=")).join("; ");
    const response = await send({ ...headers, Cookie });
    const cookies = response.headers.getSetCookie();
    for (const [, name, value] of cookies.map((cookie) => /(.*?)=([^;]*)/.exec(cookie))) {
      if (value) jar.set(name, value);
      else jar.delete(name);
    }
    return { cookies, body: await response.json() };
  };
}

/** Returns a function that makes a request with this view. Its body is the session afterwards. */
async function serve(t, ...middleware) {
  let view;
  const app = express().use(middleware, async (request, response) => {
    await view?.(request.session, request, response);
    response.json({ ...request.session, cookie: undefined });
  });
  const server = createServer(app);
  t.after(() => server.close().closeAllConnections());
  const url = await listen(server);
  const send = withCookies((headers) => fetch(url, { headers }));
  return (next, headers) => {
    view = next;
    return send(headers);
  };
}

const set = (data) => (target) => Object.assign(target, data);
const stored = (store) =>
  session({ secret: "test", store, rolling: true, resave: true, saveUninitialized: true });

for (const [name, create] of Object.entries({
  "express-session": () => [liveMiddleware(), stored()],
  "an earlier express-session": () => [stored(), liveMiddleware()],
  "cookie-session": () => [liveMiddleware(), cookieSession({ secret: "test" })],
  "an earlier cookie-session": () => [cookieSession({ secret: "test" }), liveMiddleware()],
})) {
  test(`${name} saves all but the renewal and the flash`, async (t) => {
    const get = await serve(t, ...create());
    const routine = { flash: { info: ["saved"] }, nowInMinutes: 1 };
    await get(set({ ...routine, token: 1, once: true }));
    const visit = (data) => {
      delete data.flash.info;
      data.nowInMinutes += 1;
    };
    assert.deepEqual((await get(visit, REFETCH)).cookies, []);
    await get((data) => {
      visit(data);
      data.token += 1;
      delete data.once;
    }, REFETCH);
    assert.deepEqual((await get()).body, { ...routine, token: 2 });
  });
}

test("cookie-session keeps a session that a refetch replaces or ends", async (t) => {
  const get = await serve(t, liveMiddleware(), cookieSession({ secret: "test" }));
  await get(set({ once: true }));
  for (const session of [{ token: 2 }, null]) {
    await get((_data, request) => Object.assign(request, { session }), REFETCH);
    assert.deepEqual((await get()).body, { ...session });
  }
});

test("any other cookie is sent only if it is new, changed or removed", async () => {
  const kept = ["new=1", "rotated=2", "removed=1; Max-Age=0"];
  const init = { headers: ["same=1; Max-Age=9", ...kept].map((line) => ["Set-Cookie", line]) };
  const headers = { ...REFETCH, Cookie: "same=1; rotated=1; removed=1" };
  const handler = liveHandler(() => new Response("", init));
  const response = await handler(new Request("http://app.test", { headers }));
  assert.deepEqual(response.headers.getSetCookie(), kept);
});

test("a JWT whose times alone advance is dropped, unless the old one may be spent", async (t) => {
  const database = instrument(new Database(":memory:")).exec("create table tokens (hash)");
  t.after(() => database.close());
  const jwt = (lifeS, claims) => {
    const exp = Math.round(Date.now() / 1000) + lifeS;
    const parts = [
      { alg: "HS256" },
      { user: 7, exp, expires: new Date(1000 * exp), ...claims },
      exp,
    ];
    return parts.map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".");
  };
  const countSent = async ({ name = "session", lifeS = 3600, claims, others = [], sql = "" }) => {
    const lines = [`${name}=${jwt(7200, claims)}`, ...others];
    const handler = liveHandler(() => {
      database.exec(sql);
      return new Response("", { headers: lines.map((line) => ["Set-Cookie", line]) });
    });
    const headers = { ...REFETCH, Cookie: `${name}=${jwt(lifeS)}` };
    return (await handler(new Request("http://app.test", { headers }))).headers.getSetCookie()
      .length;
  };
  assert.equal(await countSent({}), 0);
  assert.equal(await countSent({ claims: { user: 8 } }), 1);
  assert.equal(await countSent({ claims: { jti: "next" } }), 1);
  assert.equal(await countSent({ lifeS: -1 }), 1);
  assert.equal(await countSent({ name: "refresh_token" }), 1);
  assert.equal(await countSent({ sql: "insert into tokens values ('next')" }), 1);
  assert.equal(await countSent({ others: ["rotated=2"] }), 2);
});

describe("express-session", () => {
  async function signIn(t) {
    const store = new session.MemoryStore();
    const get = await serve(t, liveMiddleware(), stored(store));
    await get(set({ userId: 7 }));
    return { store, get };
  }

  test("neither saves nor touches a session that has not changed", async (t) => {
    const { store, get } = await signIn(t);
    const writes = ["set", "touch"].map((method) => t.mock.method(store, method).mock);
    for (const view of [undefined, (data) => data.save()]) {
      assert.deepEqual(await get(view, REFETCH), { cookies: [], body: { userId: 7 } });
    }
    assert.equal(writes[0].callCount() + writes[1].callCount(), 0);
  });

  test("does not revive a login that has ended during the refetch", async (t) => {
    for (const isDeleted of [true, false]) {
      const { store, get } = await signIn(t);
      const { cookies } = await get((data) => {
        if (isDeleted) store.destroy(data.id);
        else store.set(data.id, { cookie: data.cookie });
        data.token = 2;
      }, REFETCH);
      assert.deepEqual([cookies, (await get()).body], [[], isDeleted ? {} : { token: 2 }]);
    }
  });

  test("replaces a dead cookie only for a sign-in", async (t) => {
    const { store, get } = await signIn(t);
    store.clear();
    const clear = (_data, _request, response) => response.clearCookie("connect.sid");
    for (const view of [clear, set({ returnTo: "/", passport: {} })]) {
      assert.deepEqual((await get(view, REFETCH)).cookies, []);
    }
    await get(async (data, request) => {
      await promisify(data.regenerate).call(data);
      request.session.passport = { user: 7 };
      await promisify(request.session.save).call(request.session);
    }, REFETCH);
    assert.deepEqual((await get()).body, { passport: { user: 7 } });
  });

  test("keeps a session that a refetch regenerates", async (t) => {
    const { get } = await signIn(t);
    await get(async (data, request) => {
      await promisify(data.regenerate).call(data);
      request.session.token = 2;
    }, REFETCH);
    assert.deepEqual((await get()).body, { token: 2 });
  });
});

describe("Auth.js", () => {
  const salt = "authjs.session-token";
  const URL = "http://app.test/auth/session";
  process.env.AUTH_SECRET = "in the environment";

  /** The provider accepts each refresh token once. `padding` makes Auth.js divide its cookie. */
  async function signIn(secret, padding = "") {
    const provider = { valid: 0, isDue: false };
    const jwt = ({ token }) => {
      if (token.refresh !== provider.valid) return null;
      token.seenAt = (token.seenAt ?? Date.now()) + 1;
      return provider.isDue ? { ...token, padding, refresh: ++provider.valid } : token;
    };
    const config = { secret, providers: [], trustHost: true, basePath: "/auth" };
    const handler = liveHandler((request) => Auth(request, { ...config, callbacks: { jwt } }));
    const cookie = await encode({ token: { name: "Ann", refresh: 0 }, secret, salt });
    const jar = new Map([[salt, cookie]]);
    const get = withCookies((headers) => handler(new Request(URL, { headers })), jar);
    await get();
    return { provider, get };
  }

  test("keeps a rotated refresh token, but not a renewal or a removal", async () => {
    for (const padding of ["", "x".repeat(5000)]) {
      const { provider, get } = await signIn(process.env.AUTH_SECRET, padding);
      provider.isDue = true;
      await get(REFETCH);
      provider.isDue = false;
      const { cookies, body } = await get(REFETCH);
      assert.deepEqual([cookies, body?.user.name, provider.valid], [[], "Ann", 1]);
      provider.valid = -1;
      assert.deepEqual(await get(REFETCH), { cookies: [], body: null });
    }
  });

  test("keeps a cookie that cannot be decrypted, with a warning", async (t) => {
    const warnings = captureWarnings(t);
    const { provider, get } = await signIn("only in the configuration");
    provider.isDue = true;
    await get(REFETCH);
    assert.equal((await get()).body?.user.name, "Ann");
    assert.match(warnings().join(), /AUTH_SECRET/);
  });

  test("compares cookies in the format of NextAuth.js 4", async () => {
    const info = "NextAuth.js Generated Encryption Key";
    const key = new Uint8Array(hkdfSync("sha256", process.env.AUTH_SECRET, "", info, 32));
    const cookieWith = (claims) => {
      const header = Buffer.from('{"alg":"dir","enc":"A256GCM"}').toString("base64url");
      const iv = randomBytes(12);
      const cipher = createCipheriv("aes-256-gcm", key, iv).setAAD(Buffer.from(header));
      const data = Buffer.concat([cipher.update(JSON.stringify(claims)), cipher.final()]);
      const parts = [iv, data, cipher.getAuthTag()].map((part) => part.toString("base64url"));
      return `next-auth.session-token=${header}..${parts.join(".")}`;
    };
    const headers = { ...REFETCH, Cookie: cookieWith({ refresh: 0, exp: 1 }) };
    for (const refresh of [0, 1]) {
      const init = { headers: { "Set-Cookie": cookieWith({ refresh, exp: 2 }) } };
      const handler = liveHandler(() => new Response("", init));
      const response = await handler(new Request(URL, { headers }));
      assert.equal(response.headers.getSetCookie().length, refresh);
    }
  });
});

test("a late refetch does not put back a sealed cookie that a write has replaced", async (t) => {
  const seal = () => `sealed=${randomBytes(32).toString("hex")}`;
  let duringRefetch;
  const render = async (method) => {
    if (method === "GET") await duringRefetch?.();
    return { "Set-Cookie": seal() };
  };
  const handler = liveHandler(
    async ({ method }) => new Response(null, { headers: await render(method) }),
  );
  const server = createServer(
    liveHandler(async ({ method }, response) =>
      response.writeHead(200, await render(method)).end(),
    ),
  );
  t.after(() => server.close().closeAllConnections());
  const url = await listen(server);
  for (const send of [fetch, handler]) {
    const Cookie = seal();
    for (const [writer, count] of [
      [seal(), 1],
      [Cookie, 0],
    ]) {
      const write = new Request(url, { method: "POST", headers: { Cookie: writer } });
      duringRefetch = AsyncResource.bind(() => send(write));
      const refetch = await send(new Request(url, { headers: { ...REFETCH, Cookie } }));
      assert.equal(refetch.headers.getSetCookie().length, count);
    }
  }
});
