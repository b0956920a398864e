/** Remembers the page's data, and the versions of it that refreshes have replaced. It has no I/O. */

/** Older responses are forgotten. A view with more requests than this is rare. */
const RESPONSES_MAX = 200;
/** Each version is a whole response, so only a few are kept. */
const VERSIONS_MAX = 8;

export class Versions {
  /** The earlier versions of each current response, oldest first. */
  readonly #earlier = new Map<unknown, unknown[]>();

  get current(): unknown[] {
    return [...this.#earlier.keys()];
  }

  get replaced(): unknown[] {
    return [...this.#earlier.values()].flat();
  }

  /** `before` is kept only after a refresh, since the application expects its own reads. */
  replace(before: unknown, after: unknown, isRefresh: boolean): void {
    const earlier = this.#earlier.get(before) ?? this.#earlier.get(after) ?? [];
    if (isRefresh && before && before !== after) earlier.push(before);
    // The first version stays, because most components copy their data when the page opens.
    if (earlier.length > VERSIONS_MAX) earlier.splice(1, 1);
    this.#earlier.delete(before);
    this.#earlier.set(after, earlier);
    if (this.#earlier.size > RESPONSES_MAX) this.#earlier.delete(this.current[0]);
  }

  forgetReplaced(): void {
    for (const data of this.current) this.#earlier.set(data, []);
  }
}
