/** Derives the page's types from those of the backend's definitions. There is no code here. */

import type { Changes } from "../../connection/declarations.js";
import type { Conflict, Transaction } from "../draft.js";
import type { Api } from "../options.js";
import type { MutationRef, QueryRef } from "../refs.js";
import type { Key } from "../rows.js";

/** A query with the arguments `A` and the rows `R`. `types` exists only for the compiler. */
export interface BackendQuery<A = unknown, R = unknown> {
  readonly kind: "query";
  readonly types?: { args: A; row: R };
}

/** A mutation with the arguments `A` and the result `T`. `Tables` has each table's row. */
export interface BackendMutation<A = unknown, T = unknown, Tables = unknown> {
  readonly kind: "mutation";
  readonly types?: { args: A; result: T; tables: Tables };
}

export type Definitions = Readonly<Record<string, BackendQuery | BackendMutation>>;

/** What `local` can read and change, with the ORM's types. */
export interface TypedTransaction<Tables> extends Pick<Transaction, "list" | "channel"> {
  /** It has only the columns that open lists have selected. */
  get<T extends keyof Tables>(table: T, key: Key | bigint): Partial<Tables[T]> | undefined;
  /** Changes a row in every list that has it, also inside joins and nested rows. */
  update<T extends keyof Tables>(table: T, key: Key | bigint, changes: Changes<Tables[T]>): void;
  /** Removes a row from every list. */
  delete(table: keyof Tables, key: Key | bigint): void;
}

/** The options of each mutation, by its name. */
export type Predictions<D extends Definitions> = {
  readonly [Name in keyof D as D[Name] extends BackendMutation ? Name : never]?: Prediction<
    D[Name]
  >;
};

type Prediction<Mutation> =
  Mutation extends BackendMutation<infer A, unknown, infer Tables>
    ? {
        /** Predicts the effect. It may run many times, so it must be pure and synchronous. */
        local?: (tx: TypedTransaction<Tables>, args: A) => void;
        conflict?: Conflict;
        /** If a write fails, so do those of its group that are queued behind it. */
        group?: (args: A) => string;
      }
    : never;

/** A reference to each query and mutation. */
export type References<D extends Definitions> = Api & {
  readonly [Name in keyof D]: D[Name] extends BackendQuery<infer A, infer R>
    ? QueryRef<A, R>
    : D[Name] extends BackendMutation<infer A, infer T>
      ? MutationRef<A, T>
      : never;
};
