/** Keeps the check's input from reaching the application, and logs what it would have sent. */

/** `writes` lets GET requests pass. `all` does not, since some applications write on a GET. */
export type Blocking = "none" | "writes" | "all";

export function installGuard() {
  const blocked: string[] = [];
  const sentCounts = new Map<string, number>();
  let blocking: Blocking = "none";
  let isFrozen = false;
  let isInSlowTimer = false;

  function describeBody(body: unknown): string {
    if (!(body instanceof FormData)) return String(body ?? "");
    return [...body].map(([name, value]) => `${name}=${value}`).join("&");
  }

  /** Returns true if the request must not be sent. */
  function intercept(method: string, url: unknown, body?: unknown): boolean {
    const path = String(url).replace(location.origin, "");
    const request = `${method.toUpperCase()} ${path} ${describeBody(body)}`.trim();
    const sentCount = sentCounts.get(request) ?? 0;
    if (blocking === "none" || (blocking === "writes" && request.startsWith("GET "))) {
      sentCounts.set(request, sentCount + 1);
      return false;
    }
    const isPolling = isInSlowTimer || sentCount > 1;
    if (!isPolling) blocked.push(request);
    return true;
  }

  /** Makes a method return `result` instead of running, whenever `isBlocked` returns true. */
  function guard<Owner extends object, Values extends unknown[]>(
    owner: Owner,
    name: keyof Owner,
    isBlocked: (self: Owner, ...values: Values) => boolean,
    result?: unknown,
  ): void {
    const native = owner[name] as (...values: Values) => unknown;
    Reflect.set(owner, name, function (this: Owner, ...values: Values) {
      return isBlocked(this, ...values) ? result : native.apply(this, values);
    });
  }

  function guardRequests(): void {
    function interceptFetch(_self: unknown, input: Request, options: RequestInit = {}): boolean {
      if (new Headers(options.headers ?? input.headers).has("Tidings-Refetch")) return isFrozen;
      return intercept(options.method ?? input.method ?? "GET", input.url ?? input, options.body);
    }
    // A blocked request stays pending. A failure would start the page's error handling.
    guard(window, "fetch", interceptFetch, new Promise(() => {}));
    const opened = new WeakMap<object, [string, string]>();
    guard(XMLHttpRequest.prototype, "open", (request, method: string, url: string) => {
      opened.set(request, [method, url]);
      return false;
    });
    guard(XMLHttpRequest.prototype, "send", (request, body) => {
      const [method, url] = opened.get(request) ?? ["", ""];
      return intercept(method, url, body);
    });
    guard(navigator, "sendBeacon", (_self, url, body) => intercept("POST", url, body), true);
    guard(WebSocket.prototype, "send", (socket, data) => {
      const isSubscription = /"t":"(hello|(un)?subscribe|ping|pong)"/.test(String(data));
      return !isSubscription && intercept("SEND", socket.url, data);
    });
  }

  function guardNavigation(): void {
    function interceptForm(form: HTMLFormElement, button?: HTMLElement | null): boolean {
      const read = (name: string) => button?.getAttribute(`form${name}`) ?? form.getAttribute(name);
      const method = read("method") ?? "GET";
      const data = new FormData(form, button);
      return method !== "dialog" && intercept(method, read("action") ?? "", data);
    }
    function interceptDefault(event: Event): boolean {
      const target = event.target as HTMLFormElement;
      if (event instanceof SubmitEvent) return interceptForm(target, event.submitter);
      const url = target.closest?.("a[href]")?.getAttribute("href") ?? "#";
      return !/^(#|javascript:)/.test(url) && intercept("GET", url);
    }
    function cancelDefault(event: Event): void {
      if (blocking === "none" || event.defaultPrevented) return;
      if (interceptDefault(event)) event.preventDefault();
    }
    const add = addEventListener.bind(window);
    for (const type of ["click", "submit"]) {
      // A listener that is added during the capture phase runs after all of the page's.
      add(type, () => add(type, cancelDefault, { once: true }), true);
    }
    // An event that is stopped does not reach that listener, and could open an unguarded window.
    for (const name of ["stopPropagation", "stopImmediatePropagation"] as const) {
      guard(Event.prototype, name, (event) => {
        if (event.type === "click" || event.type === "submit") cancelDefault(event);
        return false;
      });
    }
    guard(HTMLFormElement.prototype, "submit", (form) => interceptForm(form));
    guard(HTMLAnchorElement.prototype, "click", (link) => {
      return !link.isConnected && intercept("GET", link.href);
    });
    guard(window, "open", (_self, url) => intercept("GET", url), null);
    for (const name of ["back", "forward", "go"] as const) {
      guard(history, name, () => intercept("GET", `history.${name}()`));
    }
    Reflect.get(window, "navigation")?.addEventListener("navigate", (event: Event) => {
      const { sameDocument, url } = Reflect.get(event, "destination");
      if (!sameDocument && intercept("GET", url)) event.preventDefault();
    });
  }

  /** A preference that one tab stores would change what the next one shows. */
  function guardStorage(): void {
    for (const name of ["setItem", "removeItem", "clear"]) {
      guard(Storage.prototype, name, (storage) => blocking !== "none" && storage === localStorage);
    }
    const cookie = Object.getOwnPropertyDescriptor(Document.prototype, "cookie") ?? {};
    guard(cookie, "set", () => blocking === "all");
    Object.defineProperty(Document.prototype, "cookie", cookie);
  }

  /** A poller's request or a clock's tick can fall between two clicks, and is the effect of neither. */
  function watchTimers(name: "setInterval" | "setTimeout"): void {
    const pollMinMs = 1000;
    const native = window[name];
    window[name] = (handler: TimerHandler, delayMs = 0, ...values: unknown[]) => {
      if (typeof handler !== "function" || delayMs < pollMinMs)
        return native(handler, delayMs, ...values);
      return native(() => {
        if (isFrozen) return;
        isInSlowTimer = true;
        try {
          handler.apply(window, values);
        } finally {
          isInSlowTimer = false;
        }
      }, delayMs);
    };
  }

  watchTimers("setInterval");
  watchTimers("setTimeout");
  guardRequests();
  guardNavigation();
  guardStorage();
  for (const name of ["alert", "confirm", "print"] as const) {
    guard(window, name, (_self, text) => blocking === "all" && intercept(name, text), true);
  }

  return {
    block(next: Blocking): void {
      blocking = next;
      blocked.length = 0;
    },
    blockRefetches(): void {
      isFrozen = true;
    },
    takeBlocked: (): string[] => blocked.splice(0),
  };
}
