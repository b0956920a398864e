/**
 * Who is present in a channel, as far as the server tells.
 *
 * The server names at most some hundred members and the true total, then tells joins, leaves and
 * updates. A delta that makes no sense is refused whole by the frame's reader; here an update older
 * than what is known is dropped, so that all members end with the same value. The roster of before
 * stays while the connection is away: nobody has left because we are not connected.
 *
 * A truncated list of members cannot show how many connections a user has, so the server sends those
 * counts.
 */

import type { Member, PresenceKind, RosterUser, UserChange } from "../frames.js";

/** Members kept by name, and users likewise; further ones are only counted. */
export const MEMBERS_MAX = 4_096;

/** What a presence frame carries. */
export interface PresenceDelta {
  readonly kind: PresenceKind;
  readonly members: readonly Member[];
  readonly total?: number;
  readonly users?: readonly UserChange[];
  readonly totalUsers?: number;
  readonly self?: string;
}

/** The members and users that a frame has changed. */
export interface RosterChange {
  readonly members: Member[];
  readonly users: readonly UserChange[];
}

/** The members known by name, and how many there are in all. */
export class Roster {
  #members = new Map<string, Member>();
  #total = 0;
  #self: string | undefined;
  #users = new Map<string, RosterUser>();
  #totalUsers = 0;

  /** By member id, in the order they became known. */
  get members(): ReadonlyMap<string, Member> {
    return this.#members;
  }

  /** All who are present, named or not. */
  get total(): number {
    return this.#total;
  }

  /** By `actor`. Anonymous members have no user, and a large channel lists only some users. */
  get users(): ReadonlyMap<string, RosterUser> {
    return this.#users;
  }

  /** The number of users who are present, listed or not. */
  get totalUsers(): number {
    return this.#totalUsers;
  }

  /** This client's member ID. It changes when the client reconnects. An observer has none. */
  get self(): string | undefined {
    return this.#self;
  }

  /** Takes a frame and returns what it has really changed; undefined if it is refused whole. */
  update(delta: PresenceDelta): RosterChange | undefined {
    if (delta.members.length > MEMBERS_MAX) return undefined;
    if (delta.kind === "sync") {
      // Only a subscription's first roster names it.
      this.#self = delta.self ?? this.#self;
      this.#members = new Map();
      this.#total = 0;
      this.#users = new Map();
      this.#totalUsers = 0;
    }
    const members = delta.members.filter((member) => this.#applyOne(delta.kind, member));
    this.#total = Math.max(delta.total ?? this.#total, this.#members.size);

    const { users = [] } = delta;
    for (const user of users) this.#applyUser(user);
    this.#totalUsers = Math.max(delta.totalUsers ?? this.#totalUsers, this.#users.size);
    return { members, users };
  }

  #applyUser({ actor, connections, arrived }: UserChange): void {
    if (arrived) this.#totalUsers += 1;
    if (connections === 0) {
      this.#totalUsers -= 1;
      this.#users.delete(actor);
    } else if (this.#users.has(actor) || this.#users.size < MEMBERS_MAX) {
      this.#users.set(actor, { actor, connections });
    }
  }

  #applyOne(kind: PresenceKind, member: Member): boolean {
    const known = this.#members.get(member.id);
    if (kind === "leave") {
      const isPresent = known ? member.at >= known.at : this.#total > this.#members.size;
      if (!isPresent) return false;
      this.#members.delete(member.id);
      this.#total -= 1;
      return true;
    }
    if (known && member.at <= known.at) return false;
    // An update of somebody unnamed: present before, counted already.
    if (!known && kind === "join") this.#total += 1;
    if (known || this.#members.size < MEMBERS_MAX) this.#members.set(member.id, member);
    return true;
  }
}
