/** Gives each query in a batch of tRPC its own part of the request's recording. */

import { activity, type Exchange, endExchange, startExchange } from "./pages/queries/calls.js";
import { BATCH_LEN_MAX, partNamer } from "./pages/queries/parts.js";
import { headersFor, UNAVAILABLE } from "./pages/refetch/headers.js";
import { replyOf } from "./pages/refetch/verdict.js";

interface Operation {
  type: string;
  path: string;
  input: unknown;
  context: object;
}

type HeaderList = Record<string, unknown> | Iterable<[string, string]>;
type Operations = { op?: Operation; opList?: Operation[] };

interface HttpOptions {
  headers?: HeaderList | ((operations: Operations) => HeaderList | Promise<HeaderList>);
  fetch?: (url: string, init?: RequestInit) => Promise<unknown>;
}

interface Meta {
  response?: Partial<Response>;
}

interface Observer {
  next?(envelope: { context?: Meta }): void;
  error?(error: { meta?: Meta; data?: { httpStatus?: number } }): void;
}

type Link = (runtime: unknown) => (call: { op: Operation }) => {
  subscribe(observer: Observer): unknown;
};

interface Query {
  exchange: Exchange;
  part?: string | undefined;
}

/** By the context of an operation, since a batch has copies of the operations themselves. */
const queries = new WeakMap<object, Query>();

/**
 * Wraps `httpLink`, `httpBatchLink` or `httpBatchStreamLink`, and keeps its options and types:
 * `liveLink(httpBatchLink)({ url })`. The keys also need `connectQueryClient` or SWR's middleware.
 */
export function liveLink<CreateLink extends (options: never) => unknown>(
  createLink: CreateLink,
): CreateLink {
  const create = (options: HttpOptions): Link => {
    const link = createLink({
      ...options,
      headers: (operations: Operations) => headersOf(options, operations),
      fetch: (url: string, init?: RequestInit) => send(options, url, init),
    } as never) as Link;
    return (runtime) => observeQueries(link(runtime));
  };
  return create as unknown as CreateLink;
}

function observeQueries(request: ReturnType<Link>): ReturnType<Link> {
  return (call) => {
    const { op } = call;
    const exchange = op.type === "query" && startExchange(`query ${op.path}?${describe(op.input)}`);
    if (!exchange) return request(call);
    const context = { ...op.context };
    const query: Query = { exchange };
    queries.set(context, query);
    const end = ({ response }: Meta = {}, status = response?.status ?? 0) => {
      const reply = { ...replyOf(response), status };
      const { part } = query;
      if (part && reply.id && reply.id !== UNAVAILABLE) reply.id += `/${part}`;
      endExchange(exchange, reply);
    };
    const observable = request({ ...call, op: { ...op, context } });
    const { subscribe } = observable;
    observable.subscribe = (observer) =>
      subscribe({
        ...observer,
        next(envelope) {
          end(envelope.context, 200);
          observer.next?.(envelope);
        },
        error(error) {
          end(error.meta, error.data?.httpStatus);
          observer.error?.(error);
        },
      });
    return observable;
  };
}

/** Only identifies repetitions, so an input that JSON cannot encode needs no description. */
function describe(input: unknown): string {
  try {
    return JSON.stringify(input);
  } catch {
    return "";
  }
}

async function headersOf(options: HttpOptions, operations: Operations): Promise<object> {
  const { headers = {} } = options;
  const batch = operations.opList ?? [operations.op as Operation];
  const namePart = partNamer();
  const exchanges = batch.map(({ path, context }) => {
    const part = namePart(path);
    const query = queries.get(context);
    if (query && batch.length > 1) {
      query.exchange.isBatched = true;
      if (batch.length <= BATCH_LEN_MAX) query.part = part;
    }
    return query?.exchange;
  });
  const own = typeof headers === "function" ? await headers(operations) : headers;
  if (!exchanges.some(Boolean)) return own;
  const named = exchanges.find((exchange) => exchange?.replaces);
  return {
    ...(Symbol.iterator in own ? Object.fromEntries(own) : own),
    ...headersFor(
      exchanges.every((exchange) => exchange?.isRefetch),
      named?.replaces,
    ),
  };
}

async function send(options: HttpOptions, url: string, init?: RequestInit): Promise<unknown> {
  const headers = Object(init?.headers);
  if (headers["Tidings-Record"]) activity.claimed.add(url);
  try {
    const sent = headers["Tidings-Refetch"] ? { ...init, cache: "no-store" as const } : init;
    return await (options.fetch ?? fetch)(url, sent);
  } finally {
    activity.claimed.delete(url);
  }
}
