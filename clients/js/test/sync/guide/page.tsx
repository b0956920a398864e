import { createOfflineStore } from "@tidings/client/persist";
import {
  references,
  TidingsProvider,
  useMutation,
  useMutationQueue,
  useQuery,
} from "@tidings/client/react";
import { createRoot } from "react-dom/client";
import type { api as backend } from "./sync.ts";

declare const url: string;

const api = references<typeof backend>({
  rename: {
    local: (tx, { id, title }) => tx.update("jobs", id, { title }),
    group: ({ id }) => `job-${id}`,
  },
});

const store = createOfflineStore({ url, backend: "/sync", api });

function Jobs() {
  const { rows, status, error } = useQuery(api.jobs);
  if (error && status !== "stale") return <p role="alert">{error.message}</p>;
  return rows.map((job) => (
    <p key={job.id}>
      {job.title} {job.notes[0]?.createdAt.getFullYear()} <Rename id={job.id} />
    </p>
  ));
}

function Rename({ id }: { id: number }) {
  const rename = useMutation(api.rename);
  return <input onBlur={(event) => rename.mutate({ id, title: event.target.value })} />;
}

function Unsaved() {
  const { failed, retry, discard } = useMutationQueue();
  return failed.map(({ id, error }) => (
    <p key={id}>
      Not saved: {error?.message}
      <input type="button" value="Try again" onClick={() => retry(id)} />
      <input type="button" value="Discard" onClick={() => discard(id)} />
    </p>
  ));
}

createRoot(document.body).render(
  <TidingsProvider store={store}>
    <Jobs />
    <Unsaved />
  </TidingsProvider>,
);
