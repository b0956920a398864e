/** A sequence of row IDs, stored in blocks so that a move does not scan or shift the whole list. */

const BLOCK_LENGTH = 256;

export class Order {
  readonly #blocks: string[][] = [];
  readonly #blockOf = new Map<string, string[]>();

  constructor(ids: Iterable<string>) {
    const all = [...ids];
    for (let start = 0; start <= all.length; start += BLOCK_LENGTH) {
      this.#addBlock(Infinity, all.slice(start, start + BLOCK_LENGTH));
    }
  }

  ids(): string[] {
    return this.#blocks.flat();
  }

  /** Removes `id` if it is present, and inserts it at an index, by default the end. */
  place(id: string, at = Infinity): void {
    const previous = this.#blockOf.get(id);
    previous?.splice(previous.indexOf(id), 1);
    let offset = at;
    for (const [index, block] of this.#blocks.entries()) {
      if (offset <= block.length || index === this.#blocks.length - 1) {
        block.splice(offset, 0, id);
        this.#blockOf.set(id, block);
        if (block.length > 2 * BLOCK_LENGTH) this.#addBlock(index + 1, block.splice(BLOCK_LENGTH));
        return;
      }
      offset -= block.length;
    }
  }

  #addBlock(index: number, block: string[]): void {
    this.#blocks.splice(index, 0, block);
    for (const id of block) this.#blockOf.set(id, block);
  }
}
