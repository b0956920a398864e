/** The tests that docs/guide/testing-components.md shows. */

import { act, fireEvent, screen } from "@testing-library/react";
import { expect, test } from "vitest";
import { Tasks } from "../src/Tasks";
import { renderWith, signIn, tokenFor } from "./sign-in";

const newTask = (title) => ({ id: crypto.randomUUID(), title });

test("a finished task stays finished", async () => {
  const ann = signIn({ sub: "ann", tenant: crypto.randomUUID() });
  await ann.mutate("add_task", newTask("Buy tea"));
  renderWith(ann, <Tasks />);

  fireEvent.click(await screen.findByLabelText("Buy tea"));
  await act(() => ann.settled());
  expect(screen.getByLabelText("Buy tea").checked).toBe(true);
});

test("a refused task is shown at first, and then removed", async () => {
  const ann = signIn({ sub: "ann", tenant: crypto.randomUUID() });
  const title = "x".repeat(81);
  renderWith(ann, <Tasks />);

  const input = await screen.findByLabelText("New task");
  fireEvent.change(input, { target: { value: title } });
  fireEvent.click(screen.getByText("Add"));
  expect(screen.queryByText(title)).not.toBeNull();
  await act(() => ann.settled());
  expect(screen.queryByText(title)).toBeNull();
  expect(input.value).toBe(title);
  expect(screen.getByRole("alert").textContent).toBe("The task was not saved.");
});

test("a colleague's task appears, and another tenant's does not", async () => {
  const tenant = crypto.randomUUID();
  const colleague = signIn({ sub: "bob", tenant });
  const otherTenant = signIn({ sub: "eve", tenant: crypto.randomUUID() });
  renderWith(signIn({ sub: "ann", tenant }), <Tasks />);
  await screen.findByLabelText("New task");

  await otherTenant.mutate("add_task", newTask("Private"));
  await colleague.mutate("add_task", newTask("Shared"));
  await screen.findByText("Shared");
  expect(screen.queryByText("Private")).toBeNull();
});

test("a switch of tenant replaces the tasks", async () => {
  const [acme, globex] = [crypto.randomUUID(), crypto.randomUUID()];
  await signIn({ sub: "bob", tenant: globex }).mutate("add_task", newTask("At Globex"));
  const ann = signIn({ sub: "ann", tenant: acme });
  await ann.mutate("add_task", newTask("At Acme"));
  renderWith(ann, <Tasks />);
  await screen.findByText("At Acme");

  act(() => ann.setToken(tokenFor({ sub: "ann", tenant: globex })));
  expect(screen.queryByText("At Acme")).toBeNull();
  await screen.findByText("At Globex");
});
