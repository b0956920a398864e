/** Gives a test its users. */

import { render } from "@testing-library/react";
import { createStore, TidingsProvider } from "@tidings/client/react";
import jwt from "jsonwebtoken";
import { inject, onTestFinished } from "vitest";
import { WebSocket } from "ws";

export function tokenFor(claims) {
  return jwt.sign(claims, inject("tidings").secret, { expiresIn: "1h" });
}

/** Returns a store for a user with these claims. */
export function signIn(claims, create = createStore) {
  const store = create({ url: inject("tidings").url, token: tokenFor(claims), WebSocket });
  onTestFinished(() => store.close());
  return store;
}

export function renderWith(store, component) {
  return render(<TidingsProvider store={store}>{component}</TidingsProvider>);
}
