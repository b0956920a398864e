/** The page's requests to the handler of `defineSync`. See docs/protocol/backend.md. */

import { badRequest } from "../../connection/errors.js";
import { fieldsOf } from "../../connection/frames.js";
import { readBody, readRefusal } from "../../connection/response.js";
import type { StoreOptions } from "../options.js";

export class BackendClient {
  readonly #base: string;
  readonly #options: StoreOptions;

  constructor(options: StoreOptions) {
    if (!options.backend) throw badRequest('`api` needs `backend`, such as "/sync"');
    this.#base = String(options.backend).replace(/\/*$/, "/");
    this.#options = options;
  }

  /** True if the page's token for Tidings comes from the backend. */
  get signsToken(): boolean {
    return !this.#options.token;
  }

  /** `token` names the user whom the page means. The backend refuses the request for any other. */
  async send(path: string, init: RequestInit, token = "none"): Promise<Response> {
    const headers = new Headers(await this.#options.headers?.());
    for (const [name, value] of new Headers(init.headers)) headers.set(name, value);
    headers.set("Tidings-Token", token);
    const send = this.#options.fetch ?? fetch;
    return send(this.#base + path, { ...init, headers, credentials: "include" });
  }

  /** Returns undefined if nobody is signed in. It throws in an outage, which signs nobody out. */
  async fetchToken(): Promise<string | undefined> {
    const response = await this.send("token", { method: "POST" });
    if (response.status === 401) return undefined;
    const { token } = fieldsOf(response.ok && (await readBody(response)));
    if (typeof token === "string") return token;
    const { message } = await readRefusal(response);
    throw new Error(`no token from ${this.#base}token: ${message}`);
  }
}
