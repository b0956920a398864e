/** Asks for a recording of each request of a live component, and marks our own as refetches. */

import { FOLLOW_UP_MS } from "../refetch/delays.js";
import { headersFor } from "../refetch/headers.js";
import { noteOwnWrite } from "../refetch/own-writes.js";
import { noteActivity, QUIET_MAX_MS } from "../refetch/quiet.js";
import { observeRequests, type Send } from "../refetch/requests.js";
import { replyOf } from "../refetch/verdict.js";
import { warnNotLive, whyUnrecorded } from "../refetch/warnings.js";
import { startWrite } from "../refetch/write-guard.js";
import type { Components, LiveComponent } from "./components.js";
import type { Commit, Livewire, Request } from "./types.js";

/** The recording of each component's latest response. */
const responses = new WeakMap<LiveComponent, string | undefined>();

export function watchRequests(livewire: Livewire, components: Components): void {
  // A draft can begin during a refresh. Holding its response would block the component's actions.
  const send = async (sendOriginal: Send) => {
    const response = await sendOriginal();
    return components.refetcher.draft ? new Response(null, { status: 503 }) : response;
  };
  observeRequests({
    stage: "router",
    observe: ({ headers }) =>
      headers.has("X-Livewire") && headers.has("Tidings-Refetch") ? { send } : undefined,
  });
  // In Livewire 3, `wire:model.live` makes no call either, and can share a commit with a refresh.
  livewire.hook("commit.pooling", ({ commits }) => {
    for (const { component, resolvers } of commits) {
      const live = components.find(component.id);
      if (live && resolvers.length > 1) live.isRefreshing = false;
    }
  });
  // Livewire compares the response with this object. In version 4, the body is a copy already.
  livewire.hook("commit", ({ component, commit }) => {
    withholdInput(components.find(component.id), commit);
  });
  livewire.hook("request", (request) => observe(request, components));
  livewire.hook("effect", ({ component, effects }) => {
    const live = components.find(component.id);
    // An action that skips rendering leaves what an earlier response has read.
    if (!live || !effects.html || !responses.has(live)) return;
    live.html = effects.html;
    const recording = responses.get(live);
    // A streamed response has sent its headers too early to name one.
    if (recording) live.follow(recording);
    else live.signal("unsure");
  });
}

function isOurs(live: LiveComponent | undefined, { calls }: Commit): boolean {
  return live?.isRefreshing === true && calls.every(({ method }) => method === "$refresh");
}

/**
 * Keeps what the reader has typed for their own next request. Sending it would apply a filter that
 * is half typed, and run `updated` hooks, which can validate or save.
 */
function withholdInput(live: LiveComponent | undefined, commit: Commit): void {
  // The server gives such a child the value of its parent, which must therefore be current.
  const hasBoundChild = live?.component.el.querySelector("[wire\\:id][x-modelable]");
  if (!isOurs(live, commit) || hasBoundChild) return;
  for (const property of Object.keys(commit.updates)) delete commit.updates[property];
}

function observe({ url, options, respond, fail }: Request, components: Components): void {
  const body: { components: Commit[] } = JSON.parse(options.body);
  const commits = body.components;
  const lives: LiveComponent[] = [];
  const ours: LiveComponent[] = [];
  for (const commit of commits) {
    const live = components.find(JSON.parse(commit.snapshot).memo.id);
    if (live) lives.push(live);
    if (live && isOurs(live, commit)) ours.push(live);
    withholdInput(live, commit);
  }
  if (!lives.length) return;
  if (ours.length) options.body = JSON.stringify(body);

  // Livewire adds `$commit` for the children that have reactive properties.
  const hasAction = ({ calls }: Commit) =>
    calls.some(({ method }) => method !== "$refresh" && method !== "$commit");
  const hasInput = ({ updates }: Commit) => Object.keys(updates).length > 0;
  const isUnprompted = lives.some((live) => live.isRefreshing) && !commits.some(hasAction);
  const isRefetch = isUnprompted && !commits.some(hasInput);
  Object.assign(options.headers, headersFor(isRefetch, lives[0]?.recording));

  // The guard of cookies takes a request with `Tidings-Record` for a read.
  const endWrite = isRefetch ? undefined : startWrite();
  if (!isRefetch) noteOwnWrite();
  const end = () => {
    endWrite?.();
    if (!isRefetch) noteOwnWrite();
    noteActivity(options, FOLLOW_UP_MS);
    for (const live of ours) live.isRefreshing = false;
  };
  noteActivity(options, QUIET_MAX_MS);
  options.signal?.addEventListener("abort", end);
  respond(({ response }) => {
    end();
    for (const live of lives) live.reply = replyOf(response);
    if (!response.ok || response.redirected) return;
    const recording = response.headers.get("Tidings-Recording") ?? undefined;
    for (const live of lives) responses.set(live, recording);
    if (recording || !isRefetch) return;
    warnNotLive("POST", url, whyUnrecorded(response.headers.get("Tidings-Skipped")));
    for (const live of lives) responses.delete(live);
  });
  fail(({ status, preventDefault }) => {
    end();
    if (isUnprompted) preventDefault();
    for (const live of lives) live.onFailure?.(status);
  });
}
