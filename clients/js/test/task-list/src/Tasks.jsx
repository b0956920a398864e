/** The tasks of the user's tenant, with a form that adds one. */

import { useMutation, useQuery } from "@tidings/client/react";
import { mutations, queries } from "./tidings.gen";

export function Tasks() {
  const { status, rows, error } = useQuery(queries.tasks);
  const finish = useMutation(mutations.finish_task, {
    local: (tx, { id }) => tx.update("task", id, { done: true }),
  });
  if (status === "pending") return <p>Loading…</p>;
  if (status === "failed") return <p role="alert">The tasks cannot be shown ({error.code}).</p>;
  return (
    <>
      {status === "stale" && <p>Reconnecting…</p>}
      {finish.error && <p role="alert">The task could not be finished.</p>}
      {rows.map(({ id, title, done }) => (
        <label key={id}>
          <input type="checkbox" checked={done} onChange={() => finish.mutate({ id })} />
          {title}
        </label>
      ))}
      <NewTask />
    </>
  );
}

const byTitle = (a, b) => (a.title < b.title ? -1 : 1);

function NewTask() {
  const add = useMutation(mutations.add_task, {
    local: (tx, { id, title }) =>
      tx.list(queries.tasks).insert(id, { id, title, done: false }, byTitle),
  });
  function submit(event) {
    event.preventDefault();
    const input = event.target.elements.title;
    const title = input.value;
    input.value = "";
    add.mutate({ id: crypto.randomUUID(), title }).catch(() => {
      input.value ||= title;
    });
  }
  return (
    <form onSubmit={submit}>
      <input name="title" aria-label="New task" required />
      <button type="submit">Add</button>
      {add.error && <p role="alert">The task was not saved.</p>}
    </form>
  );
}
