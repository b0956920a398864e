import { Suspense } from "react";
import { Await, Link, useFetcher } from "react-router";

export async function loader({ params }) {
  return { team: await globalThis.data.team(params.id), notes: globalThis.data.notes(params.id) };
}

export function action({ params }) {
  return globalThis.data.addNote(params.id);
}

export default function Team({ loaderData: { team, notes }, params }) {
  const fetcher = useFetcher();
  return (
    <>
      <main>
        <h1>{team.name}</h1>
        <Suspense fallback={<p>Loading</p>}>
          <Await resolve={notes}>
            {(notes) => <output>{notes.map((note) => note.title).join()}</output>}
          </Await>
        </Suspense>
      </main>
      <input data-tidings-draft="off" />
      <Link to={`/teams/${Number(params.id) + 1}`}>Next</Link>
      <fetcher.Form method="post">
        <button type="submit">Add</button>
      </fetcher.Form>
    </>
  );
}
