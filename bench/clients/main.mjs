/**
 * Usage: main.mjs tidings|zero URL CLIENTS
 *
 * Prints `ready` when all clients have rows, then the latency of each update in nanoseconds. An
 * updated title is `@` and the time of the monotonic clock. The harness copies these scripts to the
 * directory where it installs their dependencies.
 *
 * @typedef {(rows: readonly { title: string }[]) => void} Listener
 * @typedef {(url: string, list: number, listener: Listener) => void} Subscribe
 */

const [product, url, clients] = process.argv.slice(2);
/** @type {{ subscribe: Subscribe }} */
const { subscribe } = await import(`./${product}.mjs`);
/** @type {Set<string>} */
const seen = new Set();

for (let list = 0; list < Number(clients); list++) {
  await new Promise((resolve) => {
    subscribe(url, list, (rows) => {
      const now = process.hrtime.bigint();
      if (rows.length > 0) resolve(undefined);
      for (const { title } of rows) {
        if (!title.startsWith("@") || seen.has(title)) continue;
        seen.add(title);
        console.log(String(now - BigInt(title.slice(1))));
      }
    });
  });
}
console.log("ready");
