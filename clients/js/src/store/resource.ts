/** The interface between the store and its queries, channels and mutations. */

import type { TidingsError } from "../connection/errors.js";
import type { Link, Router } from "../connection/link.js";
import type { Conflict, List, Transaction } from "./draft.js";
import type { Origin } from "./origins.js";
import type { Records } from "./records.js";
import type { Row, Rows } from "./rows.js";

/** The form in which a page sees the rows of a backend's live query. */
export interface Shape {
  /** Converts a row that the server has sent. It throws a `TidingsError` where the ORM would fail. */
  decode(row: Row): Row;
  readonly origins: readonly Origin[];
}

export interface MutationOptions<P> {
  /** Predicts the mutation's effect. It may run many times, so it must be pure and synchronous. */
  local?: (tx: Transaction, params: P) => void;
  conflict?: Conflict;
  /** If a write fails, so do those of its group that are queued behind it. */
  group?: (params: P) => string;
}

/** The router of a store that has the option `api`. */
export interface Backend extends Router {
  /** What `references` was given for the mutation `name`. */
  optionsOf(name: string): MutationOptions<unknown> | undefined;
  /** Prepares a query for a snapshot. */
  prepare(query: { shape: Shape | undefined; readonly list: List }, snapshot: Row): void;
  /** The ORM's rows, if the snapshot is of one of the backend's queries. */
  rowsOf(snapshot: object): Row[] | undefined;
  /** True if stored rows have the members of those that the backend has just read. */
  fits(stored: { readonly cached: Rows }, fresh: object): boolean;
}

export interface Host {
  readonly link: Link;
  readonly backend: Backend | undefined;
  readonly records: Records;
  /** Rebases pending writes and notifies subscribers. */
  commit(): void;
  /** Why a pending query cannot get rows for now, if the store knows. */
  errorOfPending?(scope: string): TidingsError | undefined;
}

/** An open query or channel, shared by all its subscribers. */
export interface Resource<S> {
  state(): S;
  /** Loads the data, or loads it again. */
  load(): void;
  /** Unsubscribes and removes its rows from the store. */
  close(): void;
}
