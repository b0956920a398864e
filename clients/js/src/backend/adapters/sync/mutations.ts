/**
 * Runs a mutation in one transaction, with its receipt and its events:
 *
 *     begin
 *     insert the receipt       if the key has one already, return its result
 *     validate, and `run`      a deployment cannot invalidate a call that has committed
 *     store result and events
 *     commit
 *     POST /v1/commits         publishes the events, and returns a cursor; it may fail
 */

import { channelPart, ofChannel } from "../../../connection/scope.js";
import { encodeValue } from "../../../store/values.js";
import type { Connection } from "../connection.js";
import { callServer, type ServerOptions, tokenOf } from "../http.js";
import { warnOnce } from "../post.js";
import type { ChannelMessage } from "../publisher.js";
import { parseValue, validate } from "./args.js";
import { Failure, isRefusal, unavailable } from "./errors.js";
import { OUTBOX_RETENTION_S, RECEIPT_RETENTION_S, Receipts } from "./receipts.js";
import { plainJson } from "./token.js";
import type { MutationDefinition, Orm, User } from "./types.js";

/** The write has committed, so its response does not wait long for a position. */
const REPORT_TIMEOUT_MS = 1_000;

export type AnyMutation = MutationDefinition<User, unknown, unknown, unknown, unknown>;

export interface Call {
  readonly name: string;
  /** Undefined if this deployment has none of that name. */
  readonly definition: AnyMutation | undefined;
  readonly user: User;
  readonly key: string;
  /** The arguments as they were sent. */
  readonly body: string;
}

/** What a receipt stores. */
interface Outcome {
  readonly format: 1;
  readonly result: unknown;
  readonly hasEvents: boolean;
}

type Options = ServerOptions & { token?: string | undefined };

export class Mutator {
  readonly #orm: Orm;
  readonly #options: Options;
  readonly #receipts: Receipts;
  /** SQLite has one writer, and a second connection of this process would fail at once. */
  #lastOnSqlite: Promise<unknown> = Promise.resolve();

  constructor(orm: Orm, options: Options) {
    this.#orm = orm;
    this.#options = options;
    this.#receipts = new Receipts(orm);
  }

  async run(call: Call): Promise<{ cursor: string | null; records: object; result: unknown }> {
    const key = await sha256(plainJson([`${call.user.id}`, `${call.user.tenant ?? ""}`, call.key]));
    const digest = await sha256(`${call.name} ${call.body}`);
    const transact = () => this.#transact(call, `backend ${key}`, digest);
    const isSqlite = this.#orm.connection.dialect === "sqlite";
    const committed = isSqlite ? this.#lastOnSqlite.then(transact, transact) : transact();
    this.#lastOnSqlite = committed;
    const { result, hasEvents } = parseValue(await committed) as Outcome;
    const cursor = await this.reportCommit(hasEvents).catch((error: Error) => {
      warnOnce(`the write is saved, but was not reported: ${error.message}`, call.name);
      return null;
    });
    return { cursor, records: {}, result };
  }

  /** Returns a position that includes every earlier commit. */
  async reportCommit(hasEvents: boolean): Promise<string> {
    const init = { method: "POST", signal: AbortSignal.timeout(REPORT_TIMEOUT_MS) };
    const path = hasEvents ? "commits?events=true" : "commits";
    const body = await callServer(path, "cursor", init, tokenOf(this.#options), this.#options);
    for (const warning of body.warnings as string[]) warnOnce(warning, "a mutation");
    return body.cursor as string;
  }

  /** Returns the stored {@link Outcome}. */
  async #transact(call: Call, key: string, digest: string): Promise<string> {
    let hasBegun = false;
    try {
      await this.#receipts.prepare();
      return await this.#orm.transaction(async (tx, connection) => {
        const claim = { digest, response: "" };
        const receipt = await this.#receipts.insert(connection, key, claim, RECEIPT_RETENTION_S);
        hasBegun = true;
        if (receipt.digest === digest)
          return receipt.response || this.#apply(call, key, tx, connection);
        throw new Failure("idempotency-key-reused", "another call has used this key");
      });
    } catch (cause) {
      if (hasBegun) throw failureOf(cause);
      this.#receipts.forget();
      throw unavailable(cause);
    }
  }

  async #apply(call: Call, key: string, tx: unknown, connection: Connection): Promise<string> {
    const { definition, user } = call;
    if (!definition) throw new Failure("not-found", `the backend has no mutation "${call.name}"`);
    const args = await validate(definition.args, parseValue(call.body));
    const events: string[] = [];
    let isOpen = true;
    const publish = async ({ channel, params, event, data = null }: ChannelMessage) => {
      if (!isOpen) throw new Error("publish() was called after its mutation had returned");
      events.push(plainJson({ channel: channelPart(ofChannel(channel, params)), event, data }));
    };
    const result = await definition.run({ tx, user, args, publish });
    isOpen = false;
    const outcome: Outcome = { format: 1, result, hasEvents: events.length > 0 };
    const response = JSON.stringify(outcome, encodeValue);
    await this.#receipts.complete(connection, key, response);
    if (outcome.hasEvents) {
      const id = `outbox ${key}`;
      const entry = {
        digest: "outbox",
        response: `{"format":2,"id":"${id}","events":[${events}]}`,
      };
      await this.#receipts.insert(connection, id, entry, OUTBOX_RETENTION_S);
    }
    return response;
  }
}

function failureOf(cause: unknown): Failure {
  if (cause instanceof Failure) return cause;
  if (isRefusal(cause)) {
    const { message, data } = cause;
    return new Failure("mutation-rejected", message, { body: { message, data } });
  }
  const message = "the mutation failed; the backend's log has the cause";
  return new Failure("mutation-failed", message, { cause, retry: true });
}

async function sha256(text: string): Promise<string> {
  const hash = await crypto.subtle.digest("SHA-256", new TextEncoder().encode(text));
  return btoa(String.fromCharCode(...new Uint8Array(hash)));
}
