/** The private parts of a store, for features whose code loads only where it is used. */

import type { QueryGroup } from "../group.js";
import type { Observable } from "../observable.js";
import type { Host, Resource } from "../resource.js";
import type { Key } from "../rows.js";

export interface Internals {
  readonly host: Host;
  readonly group: QueryGroup;
  /** How often the user has changed. Rows from before a change must not be shown after it. */
  userChanges: number;
  observe<T>(id: string, initial: T, read: () => T, acquire: () => () => void): Observable<T>;
  /** Opens or shares a resource, and returns a function that releases it. */
  acquire(id: string, create: () => Resource<unknown>): () => void;
  /** Receives the first argument of `query` and `queryPages`. */
  onQuery?(query: unknown): void;
  /** A record has gained a subscriber. Returns the function to call when that leaves. */
  onRecord?(type: string, key: Key): () => void;
  /** The open resource with this ID. */
  find(id: string): Resource<unknown> | undefined;
}

/** By store. */
export const internals = new WeakMap<object, Internals>();
