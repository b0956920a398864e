/** The components that an offline store adds to the task list. */

import { useMutationQueue, useQuery, useRecord } from "@tidings/client/react";
import { reasonOf } from "./reason";
import { queries } from "./tidings.gen";

export function Search({ text }: { text: string }) {
  const { rows, error } = useQuery(queries.tasks);
  if (error?.code === "not-stored") return <p>Connect once to download your tasks.</p>;
  const found = rows.filter((task) => task.title.includes(text));
  return found.map((task) => <p key={task.id}>{task.title}</p>);
}

export function TaskHeading({ id }: { id: string }) {
  const task = useRecord("task", id);
  return task && <h1>{task.title}</h1>;
}

const LABELS: Record<string, string> = { add_task: "A new task", finish_task: "A finished task" };

export function Unsaved() {
  const { pending, failed, retry, discard } = useMutationQueue();
  return (
    <>
      {pending.length > 0 && <p>Unsaved changes: {pending.length}</p>}
      {failed.map(({ id, name, error }) => (
        <p key={id} role="alert">
          {LABELS[name]} was not saved: {reasonOf(error)}.
          <button type="button" onClick={() => retry(id)}>
            Retry
          </button>
          <button type="button" onClick={() => discard(id)}>
            Discard
          </button>
        </p>
      ))}
    </>
  );
}
