/** Diverts the subscriptions and requests of one link that name the backend's definitions. */

import type { Link } from "../../connection/link.js";
import type { Follower } from "../../connection/subscription.js";
import type { TokenSource } from "../../connection/token.js";
import type { LiveQuery } from "../live/query.js";
import { firstState, shapeOf } from "../live/shape.js";
import type { OfflineLink } from "../persist/link.js";
import { isBackend } from "../refs.js";
import type { Backend, MutationOptions } from "../resource.js";
import type { Row } from "../rows.js";
import { decodeValue } from "../values.js";
import type { BackendClient } from "./client.js";
import { hasMembersOf, refreshStoredResults } from "./deployments.js";
import { onNewCode } from "./service-worker.js";
import { BackendSubscription } from "./subscription.js";

export type OptionsByName = Readonly<Record<string, MutationOptions<unknown>>>;

const DEFINITION_PATH = /^(queries|mutations)\/api\./;

export class BackendRouter implements Backend {
  readonly token: TokenSource;
  readonly #link: Link;
  readonly #client: BackendClient;
  readonly #options: OptionsByName;
  readonly #subscriptions = new Map<Follower, BackendSubscription>();
  #ignoreCode: (() => void) | undefined;

  constructor(link: Link, client: BackendClient, token: TokenSource, options: OptionsByName) {
    this.token = token;
    this.#link = link;
    this.#client = client;
    this.#options = options;
    // The link is still under construction.
    queueMicrotask(() => {
      if (!("storage" in link)) return;
      const refresh = () => void refreshStoredResults(link as OfflineLink).catch(() => {});
      refresh();
      this.#ignoreCode = onNewCode(refresh);
    });
  }

  join(follower: Follower): boolean {
    if (!isBackend(follower.scope)) return false;
    const subscription = new BackendSubscription(this.#link, follower);
    this.#subscriptions.set(follower, subscription);
    subscription.open();
    return true;
  }

  leave(follower: Follower): void {
    this.#subscriptions.get(follower)?.close();
    this.#subscriptions.delete(follower);
  }

  requestPosition(scope: string): void {
    for (const [follower, subscription] of this.#subscriptions) {
      if (follower.scope === scope) subscription.requestPosition();
    }
  }

  request(path: string, init: RequestInit): Promise<Response> | undefined {
    if (DEFINITION_PATH.test(path)) return this.#send(path.replace("api.", ""), init);
    // Only the tab that leads has a handle to prove that it may ask.
    if (path.startsWith("cursor?scope=query%3Aapi.")) return this.#send("cursor", init);
    // A queue asks this before a write, which must not depend on Tidings.
    return path === "whoami" && this.#client.signsToken ? this.#send(path, init) : undefined;
  }

  close(): void {
    this.#ignoreCode?.();
  }

  optionsOf(name: string): MutationOptions<unknown> | undefined {
    return isBackend(name) ? this.#options[name.slice("api.".length)] : undefined;
  }

  prepare(...[query, snapshot]: Parameters<Backend["prepare"]>): void {
    const { list } = query;
    if (!isBackend(list.scope)) return;
    query.shape = shapeOf(snapshot as unknown as LiveQuery);
    list.mapping = JSON.stringify(snapshot.mapping);
    // Rows without a position are read again after each write, so its edits end with them.
    if (!snapshot.cursor) list.handle = { scope: list.scope, requestPosition() {}, reread() {} };
    else if (list.handle?.reread) delete list.handle;
  }

  rowsOf(snapshot: object): Row[] | undefined {
    return "mapping" in snapshot ? [...firstState(snapshot as LiveQuery).rows] : undefined;
  }

  fits(...[stored, fresh]: Parameters<Backend["fits"]>): boolean {
    const rows = [...stored.cached.values()].map((row) => ({ row }));
    return hasMembersOf(this.rowsOf({ ...stored, rows }) ?? [], this.rowsOf(fresh) ?? []);
  }

  async #send(path: string, init: RequestInit): Promise<Response> {
    const { owner } = this.#link;
    const user = owner.current;
    const response = await this.#client.send(path, init, await owner.tokenFor(user));
    if (!path.startsWith("mutations/")) return response;
    if (response.ok) for (const each of this.#subscriptions.values()) each.handleWrite();
    response.json = async () => JSON.parse(await response.text(), decodeValue);
    return response;
  }
}
