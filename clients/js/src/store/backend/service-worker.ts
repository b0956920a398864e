/** Reports that the device is downloading another deployment's code. */

/** Returns a function that removes `listener`. */
export function onNewCode(listener: () => void): () => void {
  const ready = globalThis.navigator?.serviceWorker?.ready;
  void ready?.then((registration) => registration.addEventListener("updatefound", listener));
  return () =>
    void ready?.then((registration) => registration.removeEventListener("updatefound", listener));
}
