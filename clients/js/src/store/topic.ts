/** A channel in the store: its records, members and events, with a catch-up read after each gap. */

import { CatchUp } from "../connection/channels/catch-up.js";
import { readJson } from "../connection/channels/read-json.js";
import type { Roster } from "../connection/channels/roster.js";
import { type Cursor, isCovered } from "../connection/cursor.js";
import { temporary } from "../connection/errors.js";
import { isFields, type RowsFrame } from "../connection/frames.js";
import type { EventNotice, GapNotice, Notice } from "../connection/notice.js";
import type { Follower } from "../connection/subscription.js";
import { type ChannelState, PENDING_CHANNEL } from "./channel-state.js";
import type { List } from "./draft.js";
import type { Host, Resource } from "./resource.js";
import type { RowList } from "./row-list.js";
import { NO_ROWS, patchList, type Row } from "./rows.js";

/** A response from the records endpoint or from a query. An application's own may be neither. */
interface CatchUpBody {
  records?: Row;
  versions?: Record<string, number>;
  type?: string;
  rows?: unknown;
  cursor?: string;
}

/** The complete records of one type at a position. */
type Snapshot = [type: string, rows: RowList, seq: number];

/** A channel and the options that select its events. */
export interface TopicOptions {
  readonly scope: string;
  readonly cursor: Cursor | undefined;
  readonly last: number;
  readonly minGapMs: number;
}

/** Supplies presence metadata. It is separate from the topic, so changing it keeps the records. */
export function presence({ link }: Host, options: TopicOptions, meta: string): Resource<string> {
  const take = () => true;
  const follower: Follower = { ...options, meta, take, takeRows: take };
  return { state: () => meta, load: () => link.join(follower), close: () => link.leave(follower) };
}

export class Topic implements Resource<ChannelState> {
  readonly #host: Host;
  readonly #follower: Follower;
  readonly #onEvent: (event: EventNotice) => void;
  readonly #lists = new Map<string, List>();
  /** By type, the version up to which frames are already included. */
  readonly #versions = new Map<string, number>();
  #catchUp: CatchUp<[unknown, Snapshot[]], Notice | RowsFrame> | undefined;
  #isClosed = false;
  #gap: GapNotice | undefined;
  readonly #since: Cursor | undefined;
  /** While the last events are loaded again after a refusal, the newest that the page has had. */
  #repeatedUntil: Cursor | undefined;
  #state = { ...PENDING_CHANNEL };

  constructor(host: Host, options: TopicOptions, onEvent: (event: EventNotice) => void) {
    this.#host = host;
    this.#onEvent = onEvent;
    this.#since = options.cursor;
    this.#follower = {
      ...options,
      take: (notices) => this.#take(notices),
      takeRows: (frame) => this.#take([frame]),
    };
  }

  state(): ChannelState {
    const { status } = this.#state;
    const lists = [...this.#lists].map(([type, list]) => [type, this.#host.records.rows(list)]);
    return {
      ...this.#state,
      status: status === "live" && this.#catchUp?.isRunning ? "catching-up" : status,
      records: Object.fromEntries(lists),
    };
  }

  load(): void {
    this.#host.link.join(this.#follower);
  }

  close(): void {
    this.#isClosed = true;
    this.#clear();
    this.#host.link.leave(this.#follower);
  }

  #clear(): void {
    this.#catchUp?.close();
    this.#catchUp = undefined;
    for (const list of this.#lists.values()) this.#host.records.lists.delete(list);
    this.#lists.clear();
    this.#repeatedUntil ??= this.#since;
    for (const { cursor } of this.#state.events) {
      if (cursor && !isCovered(cursor, this.#repeatedUntil)) this.#repeatedUntil = cursor;
    }
    this.#state = { ...PENDING_CHANNEL };
  }

  #take(items: readonly (Notice | RowsFrame)[]): boolean {
    for (const item of items) {
      // An event listener may have changed the user.
      if (this.#isClosed) break;
      if (item.kind === "state") {
        if (item.state === "refused") this.#clear();
        // A channel with history resumes without a gap, even if a refusal cleared its records.
        if (item.state === "live" && !this.#catchUp) this.#beginCatchUp();
        this.#state.status = item.state;
        this.#state.error = item.error;
      } else if (item.kind === "presence") {
        this.#handleRoster(item.roster);
      } else if (item.kind === "gap") {
        if (item.catchUp) this.#gap = item;
        this.#beginCatchUp();
      } else if (this.#catchUp?.isRunning) this.#catchUp.hold([item]);
      else if (item.kind === "event") this.#handleEvent(item);
      else if (item.kind === "records") this.#handleRecords(item.body);
    }
    this.#host.commit();
    return true;
  }

  #handleRoster({ members, total, users, totalUsers, self }: Roster): void {
    const lists = { members: [...members.values()], users: [...users.values()] };
    this.#state = { ...this.#state, ...lists, total, totalUsers, self };
  }

  #handleEvent(event: EventNotice): void {
    const { last } = this.#follower;
    const isRepeated = isCovered(event.cursor, this.#repeatedUntil);
    if (isRepeated && isCovered(event.cursor, this.#since)) return;
    if (last) this.#state.events = [...this.#state.events, event].slice(-last);
    if (isRepeated) return;
    if (event.cursor) this.#repeatedUntil = undefined;
    this.#onEvent(event);
  }

  #handleRecords(body: Row): void {
    const [type, seq] = [String(body.type), Number(body.version)];
    // A reset always applies, because sequence numbers may have restarted.
    if (!body.reset && seq <= (this.#versions.get(type) ?? -1)) return;
    const rows = (!body.reset && this.#lists.get(type)?.synced) || NO_ROWS;
    try {
      this.#sync(type, patchList(rows, body.adopt, body.remove), seq);
    } catch {
      this.#beginCatchUp();
    }
  }

  #beginCatchUp(): void {
    if (!this.#gap) return;
    const { link } = this.#host;
    this.#catchUp ??= new CatchUp({
      read: async (gap, signal) => {
        const data = await readJson(link, gap.catchUp ?? "", signal);
        return [data, isFields(data) ? this.#parse(data) : []];
      },
      clock: link.clock,
      random: link.random,
      owner: link.owner,
      onDone: ([data, snapshots], gap, held) => {
        this.#versions.clear();
        for (const snapshot of snapshots) this.#sync(...snapshot);
        this.#state.data = data;
        this.#state.error = undefined;
        // A reset from before the last gap would undo the changes that were lost in that gap.
        const gapIndex = held.lastIndexOf(gap);
        this.#take(held.filter((item, index) => index > gapIndex || item.kind === "event"));
      },
      onFailed: (cause) => {
        this.#state.error = temporary("catch-up-failed", "catch-up read failed", cause);
        this.#host.commit();
      },
    });
    this.#catchUp.begin(this.#gap);
    this.#catchUp.hold([this.#gap]);
  }

  /** Throws on an invalid row, so that the read is retried. */
  #parse({ records, versions, type, rows, cursor }: CatchUpBody): Snapshot[] {
    if (type && rows && cursor) {
      return [[type, patchList(NO_ROWS, rows), this.#host.records.position(cursor)]];
    }
    if (!records || !versions) return [];
    return Object.entries(versions).map(([name, seq]) => [
      name,
      patchList(NO_ROWS, records[name]),
      seq,
    ]);
  }

  #sync(type: string, rows: RowList, seq: number): void {
    const list = this.#lists.get(type) ?? {
      scope: this.#follower.scope,
      type,
      synced: NO_ROWS,
      seq,
    };
    this.#lists.set(type, list);
    this.#versions.set(type, seq);
    this.#host.records.lists.add(list);
    this.#host.records.sync(list, rows, seq);
  }
}
