/** What an offline store keeps on the device, and the rules that every kind of storage follows. */

import type { Cursor } from "../../connection/cursor.js";
import { isFields } from "../../connection/frames.js";
import type { Key, Row, Rows } from "../rows.js";
import type { Guard } from "./guard.js";
import type { PlainError } from "./plain-error.js";

/** The version of the stored format, and of the messages between tabs. */
export const FORMAT = 1;
/** 30 days. Unused results, failed writes and other users' writes are deleted at this age. */
export const RETENTION_MS = 2_592_000_000;

/** A query's synced rows at one cursor, with the members of their snapshot. */
export type Result = {
  readonly cursor: Cursor;
  readonly type: unknown;
  readonly plan: unknown;
  readonly origins?: unknown;
  /** Only for a query of the backend: what turns the rows into those of its ORM. */
  readonly columns?: unknown;
  readonly mapping?: unknown;
  /** True if the server allows storing it. */
  readonly persist: unknown;
  /** The build of the page that received the snapshot. */
  readonly build?: string | undefined;
  /** When it reached `cursor`, by the device's clock. */
  readonly receivedAt?: number | undefined;
  readonly cached: Rows;
};

/** An optimistic edit without functions. */
export interface StoredEdit {
  readonly type: string | undefined;
  /** A query or channel, with the parameters that a list must have. */
  readonly scope?: string | undefined;
  readonly key: Key;
  /** Absent in a removal. */
  readonly row: Row | undefined;
  /** In an insertion, the index. A negative one is the end. */
  readonly at?: number | undefined;
  /** If `row` has nested rows: the mapping of the list for which they were made. */
  readonly mapping?: string | undefined;
}

/** For each claim of a JWT, its user if that claim names the tenant. */
export type UsersByClaim = Readonly<Record<string, string>>;

/** A write in the outbox. */
export interface StoredWrite {
  /** Also its idempotency key. */
  readonly id: string;
  readonly user: string;
  /** Only if it was made before the tenant claim was known. */
  readonly usersByClaim?: UsersByClaim | undefined;
  /** The server's name for that user, if a cookie authenticates them and the name is known. */
  readonly author?: string | undefined;
  /** Its place in the queue. */
  readonly order: number;
  /** Increases with each change, so that an outdated copy never replaces a newer one. */
  readonly version: number;
  readonly name: string;
  /** The parameters, as JSON. */
  readonly body: string;
  readonly edits: readonly StoredEdit[];
  readonly conflict: { lastWriteWins: string } | undefined;
  /** The writes of one group fail together, and are retried together. */
  readonly group?: string | undefined;
  readonly queuedAt: number;
  /** The time of the first attempt. From then on the write may have committed. */
  readonly sentAt?: number;
  /** The same two times by the server's clock, if that was known. The second is never too late. */
  readonly serverQueuedAt?: number | undefined;
  readonly serverSentAt?: number | undefined;
  /** The build of the page that made the edits. */
  readonly build?: string | undefined;
  /** Set once it has committed and left the queue. `at` is by the device's clock. */
  readonly committed?: { readonly cursor: Cursor | null; readonly at: number };
  readonly failed?: boolean;
  /** When it last failed, by the device's clock. */
  readonly failedAt?: number | undefined;
  /** Why the last attempt failed. */
  readonly error?: PlainError | undefined;
  /** True if it could not be stored, and exists only in the memory of open tabs. */
  readonly isLocal?: boolean;
}

/** The tenant claim that the server has reported, and who had the storage then, if anyone. */
export interface StoredTenants {
  readonly claim: string;
  /** That user's name with the tenant, as a digest. */
  readonly alias?: string;
  /** The user under which their data stays. */
  readonly user?: string;
}

/** The server's name for a user whom a cookie authenticates. */
export interface StoredCookieUser {
  readonly user: string;
  readonly name: string;
}

/** The single values in a storage. */
export interface Meta {
  /** The user whose rows are stored. */
  user: string;
  /** Set from a change of token until a token names a user, who may or may not be `user`. */
  userUnknown: true;
  tenants: StoredTenants;
  /** It is deleted when `user` changes. */
  cookieUser: StoredCookieUser;
}

/** Given a stored value and the stored user, returns the new value, or `stored` to keep it. */
export type MetaChange<K extends keyof Meta> = (
  stored: Meta[K] | undefined,
  user: string | undefined,
) => Meta[K] | undefined;

export type QueryKey = [user: string, scope: string];

/**
 * Calls take effect in order. None rejects: after a failure or a timeout it resolves with
 * undefined, and the caller continues with what it has in memory.
 */
export interface Storage {
  /** True once the data was deleted from outside. A missing write may then never have been sent. */
  readonly isLost?: boolean;
  read<K extends keyof Meta>(key: K): Promise<Meta[K] | undefined>;
  setUserUnknown(isUnknown: boolean): Promise<unknown>;
  /**
   * Deletes the rows of other users, and expired data. Their writes stay until they return, and
   * only a sign-out deletes them: `user` may come from a token that the server will reject.
   */
  setUser(user: string, isSignOut?: boolean): Promise<void>;
  /** Reads and changes a value in one step. Returns what is stored afterwards. */
  update<K extends keyof Meta>(key: K, change: MetaChange<K>): Promise<Meta[K] | undefined>;
  /** The scopes of the stored results. */
  listResults(user: string): Promise<string[] | undefined>;
  readResult(key: QueryKey): Promise<Result | undefined>;
  /**
   * Stores or deletes a result. `base` is the one last stored. Returns false if the user has
   * changed or, unless the user `isActive`, was deleted from outside, which may be a sign-out.
   * A later result is not replaced, because the writes in between may have been deleted.
   */
  saveResult(
    key: QueryKey,
    result?: Result,
    base?: Result,
    isActive?: boolean,
  ): Promise<boolean | undefined>;
  /** The writes of all users. A damaged one is skipped, so that it does not block the others. */
  readWrites(): Promise<StoredWrite[] | undefined>;
  /**
   * Stores the next version of a write. Returns false if another tab has changed it or, unless it
   * `isNew` to the storage, removed it.
   */
  saveWrite(write: StoredWrite, isNew?: boolean): Promise<boolean | undefined>;
  deleteWrite(id: string): Promise<void>;
  /** Releases the storage after the calls that have been made. */
  close?(): void;
}

/** The `storage` option of an offline store. Create one with `keyValueStorage`. */
export type OfflineStorage = (name: string, guard: Guard) => Storage;

/** Whether `cursor` is before `other`. Undefined unless both are positions in one history. */
export function precedes(cursor: Cursor, other: Cursor | null | undefined): boolean | undefined {
  const own = cursor.split(/[.:]/);
  const others = other?.split(/[.:]/) ?? [];
  return own[0] === others[0] ? Number(own.at(-1)) < Number(others.at(-1)) : undefined;
}

export function isIntact({ edits, order, version }: StoredWrite): boolean {
  return edits?.every?.(isFields) && order + version > 0;
}

/** Whether `setUser` deletes `write`. `oldest` is the start of the retention period. */
export function isObsolete(
  write: StoredWrite,
  user: string,
  oldest: number,
  isSignOut?: boolean,
): boolean | undefined {
  const isOld = Math.max(write.queuedAt, write.failedAt ?? 0) < oldest;
  return write.user === user ? isOld && write.failed : isOld || isSignOut || !!write.committed;
}

/** Whether `saveWrite` stores `write`, given the version that is `stored`. */
export function isNextVersion(
  write: StoredWrite,
  stored: StoredWrite | undefined | false,
  isNew?: boolean,
): boolean {
  return stored ? stored.version < write.version : isNew || !write.version;
}
