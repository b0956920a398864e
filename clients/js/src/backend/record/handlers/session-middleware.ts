/**
 * Keeps a refetch from renewing a session of express-session or cookie-session, and from consuming
 * its flash messages. Other changes are saved, since anyone can claim to be a refetch.
 *
 *     stored        { token: 1, once: true, flash: { info: ["Saved"] } }
 *     the view's    { token: 2, flash: {} }
 *     saved         { token: 2, flash: { info: ["Saved"] } }
 */

import { crc32 } from "../../../pages/refetch/crc32.js";
import type { SessionChanges } from "../recording.js";
import { RULES } from "../rules.js";
import { type CookieRule, cookiesOf, type SessionRule } from "./cookies.js";
import { header } from "./headers.js";
import { beforeHooks, type NodeRequest, type NodeResponse, observe, wrap } from "./node-types.js";
import { isReload } from "./reload.js";
import { asSpare } from "./spare-cookie.js";
import { isSameOrLater } from "./times.js";

/** Proxies limit the size of headers. */
const ROTATED_MAX = 20;
const SUPPRESSED_KEY = new RegExp(`^(?:cookie|flash)$|${RULES.activity_key.source}`, "i");

type Data = Record<string, unknown>;
type Done = (error?: unknown) => void;

interface StoredSession extends Data {
  id: string;
  save(done?: Done): unknown;
  touch(): void;
}

interface Store {
  load(id: string, done: (error: unknown, session?: StoredSession) => void): void;
  touch?: unknown;
}

/** `beforeSave` can still change the session. */
export function protectSessions(
  request: NodeRequest,
  response: NodeResponse,
  beforeSave: () => void,
): SessionRule[] {
  return [
    protectStoredSession(request, response, beforeSave),
    protectCookieSession(request, response, beforeSave),
  ];
}

/** Compares the session of one request with what it has loaded. */
export class SessionWatcher {
  readonly #request: NodeRequest;
  #loaded: Data | undefined;
  /** The keys whose old tokens were put back. */
  readonly #restored: Record<string, string[]> = {};

  constructor(request: NodeRequest) {
    this.#request = request;
    // Other session libraries skip a request that already has the property `session`.
    observe(request, "sessionStore", () => {
      if (!request.sessionStore) return;
      observe(request, "session", () => {
        if (request.session) this.#loaded ??= snapshot(request.session);
      });
    });
  }

  get hasRestored(): boolean {
    return Object.keys(this.#restored).length > 0;
  }

  changes(): SessionChanges {
    try {
      const before = this.#before();
      const after = before ? snapshot(this.#request.session ?? {}) : {};
      return {
        replaced: { ...replacedValues(before ?? {}, after), ...this.#restored },
        added: Object.keys(after).filter((key) => isSet(after[key]) && !isSet(before?.[key])),
      };
    } catch {
      // Such a session cannot be saved either: it has no JSON, or its cookie is invalid.
      return { replaced: {}, added: [] };
    }
  }

  /** Puts back the tokens that the request has rotated under these keys. */
  restoreTokens(keys: string[]): void {
    for (const [key, lost] of Object.entries(this.changes().replaced)) {
      const { session } = this.#request;
      if (!session || !keys.includes(key) || !lost.some((text) => RULES.token.test(text))) continue;
      copyKeys([key], snapshot(this.#before() ?? {}), session);
      this.#restored[key] = lost;
    }
  }

  #before(): Data | undefined {
    const { sessionOptions, session } = this.#request;
    if (!sessionOptions) return this.#loaded;
    // The cookie of a new session is missing, or has a wrong signature.
    if (Object(session).isNew) return {};
    return decodeSession(cookiesOf(this.#request).get(sessionOptions.name ?? "session"));
  }
}

function isSet(value: unknown): boolean {
  return value !== undefined && value !== null;
}

/** The value of `Tidings-Rotated`, which can be empty. */
export function rotatedHeader(replaced: Record<string, string[]>): string {
  const tokens = Object.values(replaced)
    .flat()
    .filter((text) => RULES.token.test(text));
  return tokens
    .slice(0, ROTATED_MAX)
    .map((token) => crc32(token).toString(16))
    .join(",");
}

function replacedValues(before: Data, after: Data): Record<string, string[]> {
  const lostBy = (key: string) => {
    const kept = new Set(stringsIn(after[key]));
    return stringsIn(before[key]).filter((text) => !kept.has(text));
  };
  return Object.fromEntries(replacedKeys(before, after).map((key) => [key, lostBy(key)]));
}

function stringsIn(value: unknown): string[] {
  return typeof value === "string" ? [value] : Object.values(value ?? {}).flatMap(stringsIn);
}

function replacedKeys(before: Data, after: Data): string[] {
  return Object.keys(before).filter(
    (key) =>
      [before[key], after[key]].every(isSet) &&
      !RULES.activity_key.test(key) &&
      !RULES.bookkeeping_key.test(key) &&
      !isSameOrLater(before[key], after[key], key),
  );
}

function protectStoredSession(
  request: NodeRequest,
  response: NodeResponse,
  beforeSave: () => void,
): SessionRule {
  /** The ID in the request's cookie, if that is validly signed. Otherwise, a new one. */
  let firstId: string | undefined;
  const earlier: unknown = request.session;
  let isAlive = false;
  let needsSaving: (() => boolean) | undefined;
  const namesWith = (id: string | undefined, cookies = cookiesOf(request)) =>
    [...cookies.keys()].filter((name) => id && hasId(cookies.get(name) ?? "", id));
  observe(request, "sessionID", () => {
    firstId ??= request.sessionID;
  });
  observe(request, "session", () => {
    const session = request.session as StoredSession | undefined;
    if (!request.sessionStore || !session?.save) return;
    if (!needsSaving)
      hideSessionUnless(() => !request.session || needsSaving?.(), request, response);
    // A new session gets its `cookie` after this assignment, unless its middleware precedes ours.
    if (session === earlier ? hasId(header(request, "cookie"), session.id) : session.cookie) {
      isAlive = true;
      needsSaving = saveOnlyChanges(session, request.sessionStore as Store, beforeSave);
    } else {
      // A CSRF token can be bound to the ID of the empty session that a reload has created.
      needsSaving = () => isAlive || isReload(request) || changedKeys({}, session).length > 0;
    }
  });
  const removed: CookieRule = (received, sent) => {
    if (isAlive || mayReplaceDeadCookie(request)) return [];
    const replaced = namesWith(Object(request.session).id, sent).filter((name) =>
      received.has(name),
    );
    return [...namesWith(firstId), ...replaced];
  };
  return { removed, substitute: spareIf(() => hasCsrfToken(request)) };
}

function spareIf(isNeeded: () => boolean): SessionRule["substitute"] {
  return (line, received) => (isNeeded() ? asSpare(line, received) : undefined);
}

function hasCsrfToken({ session }: NodeRequest): boolean {
  return Object.keys(session ?? {}).some((key) => RULES.csrf_key.test(key));
}

/** A client can percent-encode any character of its cookie. */
function hasId(cookies: string, id: string): boolean {
  return cookies.replace(/%[0-7][\da-f]/gi, decodeURIComponent).includes(id);
}

/** express-session has hooked both methods by now. Its hooks ignore a session without an ID. */
function hideSessionUnless(isShown: () => unknown, request: NodeRequest, response: NodeResponse) {
  for (const method of ["writeHead", "end"] as const) {
    wrap(response, method, (original, args) => {
      if (isShown()) return original(...args);
      const { sessionID } = request;
      request.sessionID = undefined;
      try {
        return original(...args);
      } finally {
        request.sessionID = sessionID;
      }
    });
  }
}

/**
 * Makes `save` apply the changed keys to what is stored by then, so that it cannot undo a sign-out.
 * The result returns true while there are unsaved changes.
 */
function saveOnlyChanges(
  session: StoredSession,
  store: Store,
  beforeSave: () => void,
): () => boolean {
  let saved = snapshot(session);
  let saving: Promise<unknown> = Promise.resolve();
  const apply = (changes: Data, done: Done) =>
    store.load(session.id, (error, current) => {
      // A store of files reports a deleted session in this way.
      if (!current) return done(Object(error).code === "ENOENT" ? undefined : error);
      copyKeys(Object.keys(changes), changes, current);
      // Such a store keeps the true expiry elsewhere, and the one in the data may have passed.
      if (store.touch) current.touch();
      current.save(done);
    });
  const save = (done?: Done) => {
    beforeSave();
    const changes = changedKeys(saved, session).map((key) => [key, session[key]]);
    if (changes.length > 0) {
      saved = snapshot(session);
      const next = () => new Promise((resolve) => apply(Object.fromEntries(changes), resolve));
      saving = saving.then(next).catch((error) => error);
    }
    saving.then(done);
    return session;
  };
  Object.defineProperty(session, "save", { value: save, configurable: true, writable: true });
  return () => changedKeys(saved, session).length > 0;
}

function protectCookieSession(
  request: NodeRequest,
  response: NodeResponse,
  beforeSave: () => void,
): SessionRule {
  let removed: string[] = [];
  let isDead = false;
  beforeHooks(response, "writeHead", () => {
    beforeSave();
    if (!request.sessionOptions) return;
    const name = request.sessionOptions.name ?? "session";
    const cookie = cookiesOf(request).get(name);
    const stored = decodeSession(cookie);
    const session = request.session as Data | null;
    // Only then has the middleware verified the cookie's signature.
    const isLoaded = stored && session && !session.isNew;
    if (isLoaded) {
      const keys = Object.keys({ ...stored, ...session }).filter((key) => SUPPRESSED_KEY.test(key));
      copyKeys(keys, stored, session);
    }
    const isUnchanged = changedKeys(stored ?? {}, session ?? {}).length === 0;
    isDead = Boolean(cookie) && !stored && !mayReplaceDeadCookie(request);
    if (isUnchanged || isDead) removed = [name, `${name}.sig`];
  });
  return { removed: () => removed, substitute: spareIf(() => isDead && hasCsrfToken(request)) };
}

/** True for a sign-in from a remember-me token, and for a reload, whose forms need a session. */
function mayReplaceDeadCookie(request: NodeRequest): boolean {
  const { session } = request;
  const hasUser = Object.entries(session ?? {}).some(
    ([key, value]) => value && RULES.user_key.test(key),
  );
  return hasUser || session?.passport?.user !== undefined || isReload(request);
}

function decodeSession(cookie = ""): Data | undefined {
  try {
    return JSON.parse(Object(globalThis).Buffer.from(cookie, "base64"));
  } catch {
    return undefined;
  }
}

function snapshot(data: Data): Data {
  return JSON.parse(JSON.stringify(data));
}

/** Returns none if only times have advanced, as for an application's own idle timeout. */
function changedKeys(before: Data, after: Data): string[] {
  const keys = Object.keys({ ...before, ...after }).filter(
    (key) =>
      !SUPPRESSED_KEY.test(key) && JSON.stringify(before[key]) !== JSON.stringify(after[key]),
  );
  const copy = snapshot(Object.fromEntries(keys.map((key) => [key, after[key]])));
  return keys.every((key) => isSameOrLater(before[key], copy[key], key)) ? [] : keys;
}

function copyKeys(keys: string[], source: Data, target: Data): void {
  for (const key of keys) {
    if (source[key] === undefined) delete target[key];
    else target[key] = source[key];
  }
}
