/** The interface of `defineSync`, and what it needs of an ORM. */

import type { BackendMutation, BackendQuery, Definitions } from "../../../store/backend/types.js";
import type { PreloadedQuery } from "../../../store/bindings/preloaded.js";
import type { Connection } from "../connection.js";
import type { ServerOptions } from "../http.js";
import type { LiveOptions } from "../post.js";
import type { WithoutDecimals } from "../prisma-decimal.js";
import type { ChannelMessage } from "../publisher.js";

type Awaitable<T> = T | Promise<T>;
type Id = string | number | bigint;

/** Further members reach your queries and mutations, but not the page. */
export interface User {
  readonly id: Id;
  readonly tenant?: Id | null | undefined;
  /** Added to the page's token, for the policies in `tidings.toml`. The page can read them. */
  readonly claims?: Readonly<Record<string, unknown>> | undefined;
}

export interface SyncOptions<Db, U extends User, Context> extends ServerOptions {
  db: Db;
  /** Returns the signed-in user, or null. `context` is the handler's second argument. */
  user(request: Request, context: Context): Awaitable<U | null | undefined>;
  /** From `tidings token add --sql`. The default is `TIDINGS_TOKEN`. */
  token?: string | undefined;
  /** The server's `auth.jwt_secret`. The default is `TIDINGS_AUTH_JWT_SECRET`. */
  secret?: string | undefined;
  /** The server's `auth.tenant_claim`, if that is not `tenant`. */
  tenantClaim?: string | undefined;
  /** The origins of other sites whose pages may call the handler. */
  origins?: readonly string[] | undefined;
  /** Receives each exception, of which a page learns nothing. The default logs it. */
  onError?: ((error: unknown, request: Request) => void) | undefined;
}

/** The part of https://standardschema.dev that is used here. */
export interface Schema<Input = unknown, Output = Input> {
  readonly "~standard": {
    readonly types?: { readonly input: Input; readonly output: Output } | undefined;
    validate(value: unknown): Awaitable<{ value?: Output; issues?: readonly Issue[] | undefined }>;
  };
}

export interface Issue {
  readonly message: string;
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

type NoArgs = Record<string, never>;

export type RowOf<Result> = Result extends readonly (infer R)[] ? R : NonNullable<Result>;

/** The row of a Kysely builder, or else of what awaiting the query returns. */
type RowOfQuery<Query> = Query extends { execute(): Promise<infer Rows>; compile(): unknown }
  ? RowOf<Rows>
  : Query extends { toSQL(): unknown }
    ? RowOf<Awaited<Query>>
    : WithoutDecimals<RowOf<Awaited<Query>>>;

export interface OrmTypes {
  /** A query that has not run. */
  query: unknown;
  transaction: unknown;
  /** The row of each table, by the name that predictions use. */
  tables: unknown;
}

export interface QueryDefinition<U, Input, Args, Query, Gate>
  extends Pick<LiveOptions, "fixed_time" | "key" | "refresh" | "ttl_s"> {
  args?: Schema<Input, Args>;
  /** The user receives rows only while this query has one. */
  while?: (call: { user: U; args: Args }) => Gate;
  /** Returns the query without running it, so it cannot be `async`. */
  run(call: { user: U; args: Args }): Query;
  /** Lets an offline store keep the rows on the device. */
  offline?: boolean;
}

export interface MutationCall<U, Args, Tx> {
  readonly tx: Tx;
  readonly user: U;
  readonly args: Args;
  /** Publishes an event on a declared channel, if the transaction commits. */
  publish(message: ChannelMessage): Promise<void>;
}

export interface MutationDefinition<U, Input, Args, Tx, Result> {
  args?: Schema<Input, Args>;
  /** Runs in one transaction. A retry of a call that has committed gets the stored result. */
  run(call: MutationCall<U, Args, Tx>): Awaitable<Result>;
}

export interface Sync<Orm extends OrmTypes, U, Context> {
  query<Query extends Orm["query"], Input extends object = NoArgs, Args = Input>(
    definition: QueryDefinition<U, Input, Args, Query, Orm["query"]>,
  ): BackendQuery<Input, RowOfQuery<Query>>;
  mutation<Result, Input = NoArgs, Args = Input>(
    definition: MutationDefinition<U, Input, Args, Orm["transaction"], Result>,
  ): BackendMutation<Input, WithoutDecimals<Result>, Orm["tables"]>;
  /** Serves `api`. Route every path below the page's `backend` to it, for GET and POST. */
  handler(api: Definitions): (request: Request, context?: Context) => Promise<Response>;
  /** Reads a query of that `api` for server rendering. Pass the result to `useQuery`. */
  preload<Input, R>(
    query: BackendQuery<Input, R>,
    args: NoInfer<Input>,
    user: U,
  ): Promise<PreloadedQuery<R>>;
}

/** What differs between the ORMs. */
export interface Orm {
  readonly connection: Connection;
  /** Runs a statement that returns no rows. */
  execute(sql: string): Promise<unknown>;
  /** Commits if `work` resolves. `tx` is the ORM's own object for the same connection. */
  transaction<T>(work: (tx: unknown, connection: Connection) => Promise<T>): Promise<T>;
  /** The name of a table in the ORM's types, if it can differ from that in SQL. */
  nameOfTable?(table: string): string;
}
