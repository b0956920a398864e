/** Tracks requests, timers, animations and mutations, so that the check can wait for their end. */
export function watchActivity() {
  /** Covers the usual debounce of a search box, which is up to 500 ms. */
  const timerMaxMs = 600;
  /** A longer chain of timers is a clock or a poll. */
  const timerDepthMax = 3;
  /** An older request is a long poll or a stream. */
  const requestMaxMs = 15_000;
  const { fetch, setTimeout, setInterval, clearTimeout, requestAnimationFrame } = window;
  const { send } = XMLHttpRequest.prototype;
  const requests = new Set<object>();
  const timers = new Set<unknown>();
  let timerDepth = 0;
  let pollMs = 0;
  let steps = 0;

  function track(request: Promise<unknown>): void {
    const finish = () => requests.delete(request) && steps++;
    requests.add(request);
    request.then(finish, finish);
    setTimeout(finish, requestMaxMs);
  }
  window.fetch = (input, options) => {
    const pending = fetch(input, options);
    track(pending.then((response) => response.clone().arrayBuffer()));
    // A new promise, so that a rejection that the page does not handle is still reported.
    return pending.then();
  };
  XMLHttpRequest.prototype.send = function (body) {
    track(new Promise((resolve) => this.addEventListener("loadend", resolve)));
    send.call(this, body);
  };

  window.setTimeout = (handler: TimerHandler, delayMs = 0, ...values: unknown[]) => {
    if (typeof handler !== "function") return setTimeout(handler, delayMs);
    const depth = timerDepth + 1;
    const id = setTimeout(() => {
      if (timers.delete(id)) steps++;
      timerDepth = depth;
      try {
        handler.apply(window, values);
      } finally {
        timerDepth = 0;
      }
    }, delayMs);
    if (delayMs <= timerMaxMs && depth <= timerDepthMax) timers.add(id);
    return id;
  };
  window.clearTimeout = (id) => {
    timers.delete(id);
    clearTimeout(id);
  };
  // Some libraries only note a scroll or a keystroke, and act on it at their next poll.
  window.setInterval = (handler: TimerHandler, delayMs = 0, ...values: unknown[]) => {
    if (delayMs <= timerMaxMs) pollMs = Math.max(pollMs, delayMs);
    return setInterval(handler, delayMs, ...values);
  };
  for (const type of ["scroll", "input"]) {
    addEventListener(type, () => window.setTimeout(() => {}, pollMs), true);
  }
  window.requestAnimationFrame = (callback) => {
    steps++;
    return requestAnimationFrame(callback);
  };
  const everything = { subtree: true, childList: true, attributes: true, characterData: true };
  new MutationObserver(() => steps++).observe(document, everything);

  const isEnding = (animation: Animation) =>
    animation.playState === "running" && animation.effect?.getTiming().iterations !== Infinity;

  return async () => {
    // Intersection and resize observers run with a frame, which a covered window may not get.
    await new Promise((resolve) => {
      requestAnimationFrame(() => setTimeout(resolve));
      setTimeout(resolve, timerMaxMs);
    });
    return {
      steps,
      isLoading: document.readyState !== "complete" || requests.size > 0,
      isAnimating: timers.size > 0 || document.getAnimations().some(isEnding),
    };
  };
}
