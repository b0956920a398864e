/** What the script needs to know of Turbo, htmx (2 and 4) and Idiomorph. */

/**
 * @typedef {object} Libraries
 * @property {{morphChildren?: (live: Element, next: Node) => void}} [Turbo]
 * @property {{morph: (live: Element, next: Node[], options: object) => void}} [Idiomorph]
 * @property {Htmx} [htmx]
 */

/**
 * @typedef {object} Htmx
 * @property {string} version
 * @property {(element: Element) => void} process
 * @property {(element: Element, type: string) => void} trigger
 * @property {(context: object) => void} swap
 */

/**
 * @typedef {object} Swap A response that htmx has put into the page.
 * @property {string} url
 * @property {string} id Its recording, or the empty string.
 * @property {string} html
 * @property {boolean} isWholePage
 */

const libraries = /** @type {Libraries} */ (globalThis);

/**
 * Returns the function with which the page's library morphs children, if it has one.
 * @returns {((live: Element, next: Element) => void) | undefined}
 */
export function libraryMorph() {
  const { Turbo, Idiomorph, htmx } = libraries;
  if (Turbo?.morphChildren) {
    return (live, next) => Turbo.morphChildren?.(live, next.cloneNode(true));
  }
  if (Idiomorph) {
    const options = { morphStyle: "innerHTML" };
    return (live, next) => Idiomorph.morph(live, [...next.cloneNode(true).childNodes], options);
  }
  if (htmx && Number.parseInt(htmx.version, 10) >= 4) {
    const swap = "innerMorph transition:false ignoreTitle:true swapEmpty:true";
    return (live, next) =>
      htmx.swap({ sourceElement: live, target: live, text: next.innerHTML, swap });
  }
}

/**
 * Has htmx attach its behaviour after an update.
 * @param {Element[]} regions
 * @param {Element[]} inserted
 */
export function activate(regions, inserted) {
  const { htmx } = libraries;
  for (const region of regions) htmx?.process(region);
  for (const element of inserted) htmx?.trigger(element, "htmx:load");
}

/** During a visit, the URL, the head and the body belong to different pages. */
export function isTurboVisiting() {
  return Boolean(libraries.Turbo) && document.documentElement.hasAttribute("aria-busy");
}

/** True while Turbo or htmx waits for a response, which may lead to another page. */
export function isSubmitting() {
  return document.querySelector("form[aria-busy=true], .htmx-request") !== null;
}

/** @param {(source: Element) => void} onSuccess Receives the element that sent a request. */
export function watchSubmissions(onSuccess) {
  onDetail("turbo:submit-end", ({ success, formSubmission }) => {
    if (success) onSuccess(formSubmission.formElement);
  });
  onDetail("htmx:afterRequest", ({ successful, elt }) => successful && onSuccess(elt));
  onDetail("htmx:after:request", ({ ctx: { response, sourceElement } }) => {
    if (response?.status < 400) onSuccess(sourceElement);
  });
}

/**
 * @param {(url: string) => object | undefined} headersFor Returns the headers to add to a GET.
 * @param {(swap: Swap) => void} onSwap
 */
export function watchLibraries(headersFor, onSwap) {
  /** @type {(method: string, url: string, headers: object) => void} */
  const onRequest = (method, url, headers) => {
    if (/^get$/i.test(method)) Object.assign(headers, headersFor(url));
  };
  /** @type {(target: Element, url: string, id: string | null, html: string) => void} */
  const onResponse = (target, url, id, html) =>
    onSwap({ url, id: id ?? "", html, isWholePage: target === document.body });

  onDetail("turbo:before-fetch-request", ({ url, fetchOptions }) =>
    onRequest(fetchOptions.method, url, fetchOptions.headers),
  );
  onDetail("htmx:configRequest", ({ verb, path, headers }) => onRequest(verb, path, headers));
  onDetail("htmx:config:request", ({ ctx: { request } }) =>
    onRequest(request.method, request.action, request.headers),
  );
  onDetail("htmx:afterSwap", ({ target, xhr }) => {
    if (!xhr) return;
    // Asking for a header that another origin does not expose logs an error.
    const id = /^tidings-recording: (.*)/im.exec(xhr.getAllResponseHeaders())?.[1] ?? null;
    onResponse(target, xhr.responseURL, id, xhr.responseText);
  });
  onDetail("htmx:after:swap", ({ ctx: { target, response, text } }) => {
    const id = response?.headers.get("Tidings-Recording");
    if (response) onResponse(target, response.raw.url, id, text);
  });
}

/**
 * @param {string} type
 * @param {(detail: CustomEvent["detail"]) => void} listener
 */
function onDetail(type, listener) {
  addEventListener(type, (event) => listener(/** @type {CustomEvent} */ (event).detail), true);
}
