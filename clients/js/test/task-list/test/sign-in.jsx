/** Gives a test its users. */

import { render } from "@testing-library/react";
import { createStore, TidingsProvider } from "@tidings/client/react";
import jwt from "jsonwebtoken";
import { inject, onTestFinished } from "vitest";

/** Returns a store for a user with these claims. */
export function signIn(claims, create = createStore) {
  const { url, secret } = inject("tidings");
  const store = create({ url, token: jwt.sign(claims, secret, { expiresIn: "1h" }) });
  onTestFinished(() => store.close());
  return store;
}

export function renderWith(store, component) {
  return render(<TidingsProvider store={store}>{component}</TidingsProvider>);
}
