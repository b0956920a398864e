/**
 * `defineSync`, for any ORM. It is a thin layer over what Tidings has:
 *
 *     page ── query: name and arguments ──▶ handler ── live() ──▶ Tidings ──▶ rows and a handle
 *     page ── subscribes to the handle ─────────────────────────▶ Tidings
 *     page ── mutation, with its key ─────▶ handler ── one transaction: write, receipt and events
 */

import type { Definitions } from "../../../store/backend/types.js";
import { scopeOf } from "../../../store/refs.js";
import { handle } from "./handler.js";
import { type AnyMutation, Mutator } from "./mutations.js";
import { type AnyQuery, type Live, readQuery } from "./queries.js";
import type { Orm, OrmTypes, Sync, SyncOptions, User } from "./types.js";

/** A name is part of a URL. */
const NAME = /^[\w-]+$/;

interface Defined<Definition> {
  readonly kind: string;
  readonly definition: Definition;
}

export function createSync<Types extends OrmTypes, U extends User, Context>(
  orm: Orm,
  live: Live,
  options: SyncOptions<unknown, U, Context>,
): Sync<Types, U, Context> {
  const reader = { ...options, orm, live };
  const mutator = new Mutator(orm, options);
  const names = new WeakMap<object, string>();
  return {
    query: (definition) => ({ kind: "query", definition }),
    mutation: (definition) => ({ kind: "mutation", definition }),
    handler(api) {
      for (const [name, defined] of Object.entries(api)) {
        if (!NAME.test(name) || !["query", "mutation"].includes(defined?.kind)) {
          const fix = "name it with letters, digits and _, and make it with query() or mutation()";
          throw new TypeError(`cannot serve "${name}"; ${fix}`);
        }
        names.set(defined, name);
      }
      const queries = definitionsOf<AnyQuery>(api, "query");
      const mutations = definitionsOf<AnyMutation>(api, "mutation");
      const service = { options, reader, mutator, queries, mutations };
      return (request, context) => handle(service, request, context);
    },
    async preload(query, args, user) {
      const name = names.get(query);
      if (!name)
        throw new TypeError("the query has no name yet; pass its `api` to handler() first");
      const { definition } = query as unknown as Defined<AnyQuery>;
      // The page asks for a handle of its own, so its HTML has none.
      const { handle: _, ...result } = await readQuery(reader, name, definition, user, args);
      return { ...result, scope: scopeOf(`api.${name}`, args as object) } as never;
    },
  };
}

function definitionsOf<Definition>(api: Definitions, kind: string): Map<string, Definition> {
  const entries = Object.entries(api) as unknown as [string, Defined<Definition>][];
  const own = entries.filter(([, defined]) => defined.kind === kind);
  return new Map(own.map(([name, { definition }]) => [name, definition]));
}
