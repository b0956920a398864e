/** The check that every fixture runs on the log of a server that has stopped. */

import { readFileSync } from "node:fs";

const REPAIR = "repaired a result that differed from the database";
const PROBLEM = /\dZ +(WARN|ERROR) |"level":"(WARN|ERROR)"|panicked at/;
const TOLERATED = readFileSync(
  new URL("../../../../tests/testkit/tolerated-warnings.txt", import.meta.url),
  "utf8",
).match(/^[^#\n].*/gm);

export class ServerLog {
  /** Everything that the server has logged, over all restarts. */
  text = "";
  #expected = [];

  /** Adds the stderr of a process. */
  record(stream) {
    stream.setEncoding("utf8").on("data", (text) => {
      this.text += text;
    });
  }

  /** Allows the warnings and errors that contain one of `texts`, but never a repair. */
  expect(...texts) {
    this.#expected.push(...texts);
  }

  /**
   * Fails the test file on a repair, and on an unexpected warning, error or panic. It does not
   * throw, because Node would skip the remaining `after` hooks, and then wait for their processes.
   */
  check() {
    const allowed = [...this.#expected, ...TOLERATED];
    const isAllowed = (line) =>
      !line.includes(REPAIR) && allowed.some((text) => line.includes(text));
    const lines = this.text.split("\n").filter((line) => PROBLEM.test(line) && !isAllowed(line));
    if (lines.length === 0) return;
    console.error(new Error(`unexpected in the server's log:\n${lines.join("\n")}`));
    process.exitCode = 1;
  }
}
