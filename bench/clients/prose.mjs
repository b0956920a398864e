/** Seeded text whose word frequencies follow Zipf's law, as those of a natural language do. */

const VOCABULARY_SIZE = 100_000;

/** The most frequent words. The search ignores them in a question. */
const FUNCTION_WORDS = "the of and to a in is that for it with as on be by this are or".split(" ");
const ONSETS = "b c d f g h l m n p r s t v w br ch cl pr sh st tr".split(" ");
const VOWELS = "a e i o u ea ou".split(" ");
const CODAS = ["", "", "", "l", "n", "r", "t"];
const ENDINGS = ["", "", "", "", "", "", "", "s", "ed", "ing"];

export class Prose {
  #state;
  /** By falling frequency. */
  #words;
  /** The sum of 1 / rank up to each word. */
  #cumulative;

  /** @param {number} seed Must not be 0. */
  constructor(seed) {
    this.#state = seed;
    const syllable = () => this.pick(ONSETS) + this.pick(VOWELS) + this.pick(CODAS);
    const words = new Set(FUNCTION_WORDS);
    while (words.size < VOCABULARY_SIZE) {
      // Frequent words are short.
      const length = this.between(words.size < 1_000 ? 1 : 2, words.size < 10_000 ? 2 : 3);
      words.add(Array.from({ length }, syllable).join(""));
    }
    this.#words = [...words];
    let sum = 0;
    this.#cumulative = this.#words.map((_, rank) => {
      sum += 1 / (rank + 1);
      return sum;
    });
  }

  /** Returns a number in [0, 1), from a xorshift generator. */
  #random() {
    this.#state ^= this.#state << 13;
    this.#state ^= this.#state >>> 17;
    this.#state ^= this.#state << 5;
    return (this.#state >>> 0) / 2 ** 32;
  }

  /** Returns an integer from `low` to `high`, both included. */
  between(low, high) {
    return low + Math.floor(this.#random() * (high - low + 1));
  }

  pick(items) {
    return items[this.between(0, items.length - 1)];
  }

  /** Returns a word between two ranks. Rank 0 is the most frequent after the function words. */
  ranked(low, high) {
    return this.#words[FUNCTION_WORDS.length + this.between(low, high)];
  }

  /** Returns `length` words, each drawn by its frequency and sometimes inflected. */
  words(length) {
    return Array.from({ length }, () => this.#word()).join(" ");
  }

  #word() {
    const target = this.#random() * this.#cumulative.at(-1);
    let low = 0;
    let high = VOCABULARY_SIZE - 1;
    while (low < high) {
      const middle = (low + high) >> 1;
      if (this.#cumulative[middle] < target) low = middle + 1;
      else high = middle;
    }
    return this.#words[low] + (low < FUNCTION_WORDS.length ? "" : this.pick(ENDINGS));
  }

  /** Returns Markdown sections of about 100 words. One text in 50 is ten times as long. */
  sections() {
    const sentence = () => `${this.words(this.between(6, 22))}.`;
    const paragraph = () => Array.from({ length: this.between(4, 10) }, sentence).join(" ");
    const length = this.between(1, 4) * (this.between(1, 50) === 1 ? 10 : 1);
    return Array.from({ length }, () => `## ${this.words(3)}\n\n${paragraph()}`).join("\n\n");
  }
}
