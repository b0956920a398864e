/** The reasons for which an update is not made in place, and what an author can do about each. */

const FORCE = 'If that is harmless, give it or an ancestor data-live="morph".';
const OWN_SETUP = "To update in place, repeat that setup on the event tidings:updated.";

/** Utility classes would fill the console. */
const ATTRIBUTE_CHARS_MAX = 60;

const ADVICE = {
  edited: "It is updated in place once that is saved or undone.",
  draft: 'If a refresh cannot harm that input, give it data-tidings-draft="off".',
  busy: "",
  "in-use": "The update waits until that has ended.",
  modified: `${FORCE} To leave it out of updates, give it data-keep.`,
  list: "To update in place, filter, sort and page on the server.",
  setup: OWN_SETUP,
  htmx: "To update in place, assign the imported htmx to window.htmx.",
  script: `Updates run no scripts. ${OWN_SETUP} If it need not run, give it data-keep.`,
  data: "To update in place, request it again on the event tidings:updated.",
  copy: "To update in place, make the refresh reach that component.",
  layout: FORCE,
  framework: "To update in place, pass its own reload to connectPage of @tidings/client/page.",
  assets: "",
  user: "",
  refused: "",
  mode: "",
  notify: "",
  cache: "Have the proxy or CDN pass requests with Tidings-Refetch or the cookie tidings-reload.",
  unrecorded: "",
  token: "To update in place, keep one token for the whole session.",
};

export type Cause = keyof typeof ADVICE;

export interface Hazard {
  cause: Cause;
  element: Element;
  message: string;
  /** What the reader is told. By default, that the page has changed. */
  notice?: "changed" | "unsure" | "none";
}

/** `finding` continues a sentence that begins with the element. */
export function hazard(cause: Cause, element: Element, finding: string): Hazard {
  const attributes = ["id", "name", "class"]
    .filter((name) => element.getAttribute?.(name))
    .map((name) => ` ${name}="${element.getAttribute(name)?.slice(0, ATTRIBUTE_CHARS_MAX)}"`);
  const message = `<${element.localName}${attributes.join("")}> ${finding}. ${ADVICE[cause]}`;
  return { cause, element, message: message.trim() };
}
