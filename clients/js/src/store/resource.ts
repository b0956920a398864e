/** The interface between the store and its queries, channels and mutations. */

import type { TidingsError } from "../connection/errors.js";
import type { Link } from "../connection/link.js";
import type { Records } from "./records.js";

export interface Host {
  readonly link: Link;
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
