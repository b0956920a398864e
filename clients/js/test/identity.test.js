/** When a store's user has changed, and how its connection picks up a renewed login cookie. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { settle } from "./support/clock.js";
import { observe, Page } from "./support/store.js";

/** `claims` is JSON text, which can hold a 64-bit integer. */
const jwt = (claims) => `h.${Buffer.from(claims).toString("base64url")}.s`;

for (const [first, second, isSameUser, options] of [
  ['{"sub":"1","tenant":"a"}', '{"sub":"1","tenant":"b"}', false],
  ['{"sub":"1"}', '{"sub":"1","tenant":"b"}', false],
  ['{"sub":"1","org":1}', '{"sub":"1","org":2}', false, { tenantClaim: "org" }],
  ['{"sub":9007199254740992}', '{"sub":9007199254740993}', false],
  ['{"sub":"1","org":1}', '{"sub":"1","org":2}', true],
  ['{"sub":1,"tenant":7}', '{"sub": "1", "tenant": "7", "name": "\\"2\\\\", "at": -1e+3}', true],
  ['{"sub":0,"iat":1}', '{"sub":0,"iat":2}', true],
]) {
  test(`${second} ${isSameUser ? "keeps" : "discards"} the rows of ${first}`, async () => {
    const page = new Page({ token: jwt(first), ...options });
    const list = await page.open("tasks", [{ id: 1 }]);
    page.store.setToken(jwt(second));
    await settle();
    assert.equal(list.get().rows.length, isSameUser ? 1 : 0);
  });
}

/** The server refuses a query unless the socket opened while `isCookieValid`. */
class CookiePage extends Page {
  isCookieValid = false;
  isForbidden = false;
  /** False if a proxy responds to the greeting of an SSE connection. */
  reportsLogin = true;
  checks = 0;

  constructor(options) {
    const fetch = async (url) => {
      assert.equal(url.pathname, "/v1/whoami");
      this.checks += 1;
      return Response.json({ anonymous: !this.isCookieValid });
    };
    super({ fetch, ...options });
  }

  handle(socket, frame) {
    const { t, id, scope } = frame;
    socket.hasLogin ??= this.isCookieValid;
    const reply = (fields) => queueMicrotask(() => socket.say(fields));
    if (t === "hello") {
      reply({ t, v: 1, login: (this.reportsLogin && socket.hasLogin) || undefined });
    } else if (t === "subscribe" && scope === "query:mine") {
      if (socket.hasLogin && !this.isForbidden) super.handle(socket, frame);
      else reply({ t: "error", id, scope, code: "not-permitted" });
    } else super.handle(socket, frame);
  }

  async watch(name) {
    const list = observe(this.store.query(name));
    await settle();
    return list;
  }
}

for (const reportsLogin of [true, false]) {
  const server = reportsLogin ? "reports logins" : "does not report logins";

  test(`a refused query loads once the cookie is renewed, if the server ${server}`, async () => {
    const page = Object.assign(new CookiePage(), { reportsLogin });
    const list = await page.watch("mine");
    await page.clock.advance(5_000);
    assert.deepEqual([list.get().status, page.sockets.length], ["failed", 1]);
    page.isCookieValid = true;
    await page.clock.advance(5_000);
    page.snapshot("mine", 1, [{ id: 1 }]);
    assert.equal(list.get().status, "ready");
    const { checks } = page;
    await page.clock.advance(600_000);
    assert.deepEqual([page.checks, page.sockets.length], [checks, 2]);
  });

  test(`a user who lacks permission does not keep reconnecting, if the server ${server}`, async () => {
    const state = { reportsLogin, isCookieValid: true, isForbidden: true };
    const page = Object.assign(new CookiePage(), state);
    const list = await page.watch("mine");
    await page.clock.advance(600_000);
    assert.deepEqual([list.get().status, page.sockets.length], ["failed", reportsLogin ? 1 : 2]);
  });
}

test("a connection that has lost its login regains it, although nothing was refused", async () => {
  const page = Object.assign(new CookiePage(), { isCookieValid: true });
  await page.watch("filtered");
  page.isCookieValid = false;
  page.last.cut();
  await page.clock.advance(2_000);
  page.isCookieValid = true;
  await page.clock.advance(5_000);
  assert.deepEqual(
    page.sockets.map(({ hasLogin }) => hasLogin),
    [true, false, true],
  );
});

test("the checks back off, start again when the page is visible, and end with it", async (t) => {
  const document = Object.assign(new EventTarget(), { visibilityState: "visible" });
  Object.assign(globalThis, { document, addEventListener() {} });
  t.after(() => delete globalThis.document && delete globalThis.addEventListener);
  const page = new CookiePage();
  const list = await page.watch("mine");
  await page.clock.advance(300_000);
  assert.equal(page.checks, 9);
  document.dispatchEvent(new Event("visibilitychange"));
  await page.clock.advance(1_000);
  assert.equal(page.checks, 10);
  list.stop();
  await page.clock.advance(0);
  assert.equal(page.clock.pending, 0);
});

test("neither a caller with a token nor a visitor who is refused nothing checks", async () => {
  for (const [options, query] of [
    [{ token: "secret" }, "mine"],
    [{}, "public"],
  ]) {
    const page = new CookiePage(options);
    await page.watch(query);
    await page.clock.advance(60_000);
    assert.equal(page.checks, 0);
  }
});
