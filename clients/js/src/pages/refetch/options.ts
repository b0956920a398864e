/** The options that all front ends share. */

export interface PageRequest {
  /** In upper case. */
  method: string;
  /** Absolute. */
  url: string;
  headers: Headers;
  /** Empty unless it is a string or JSON. */
  body: string;
}

export interface CommonOptions {
  /** Where the browser reaches Tidings. */
  url: string;
  /**
   * By default, a refresh waits while the reader has unsaved input, and a notice says so. With
   * `"off"` it does not wait, so it can reset a form.
   */
  drafts?: "wait" | "off" | undefined;
  /** The origins of your API, besides that of the page. */
  origins?: readonly string[] | undefined;
}

export function checkOptions({ url, drafts }: CommonOptions): void {
  if (!url) throw new TypeError("Tidings: `url` is missing; set it to the server's URL");
  if (drafts !== undefined && drafts !== "wait" && drafts !== "off") {
    throw new TypeError(
      `Tidings: \`drafts\` is ${JSON.stringify(drafts)}; set it to "off", or omit it`,
    );
  }
}

export function waitsForDrafts({ drafts }: Pick<CommonOptions, "drafts">): boolean {
  return drafts !== "off";
}
