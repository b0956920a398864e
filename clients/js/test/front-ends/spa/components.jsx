/** Components that fetch into their own state. */

import { connectPage } from "@tidings/client/page";
import { useEffect, useState } from "react";
import { Page, render } from "./page.jsx";

const url = globalThis.TIDINGS_URL;

const loaders = new Set();
const refresh = () => Promise.all([...loaders].map((load) => load()));
connectPage({ url, refresh, drafts: "wait" });

function useEntry(kind, id) {
  const [entry, setEntry] = useState({ isLoading: true });
  useEffect(() => {
    const load = async () => {
      const data = await (await fetch(`/api/${kind}/${id}`)).json();
      if (loaders.has(load)) setEntry({ data });
    };
    load();
    loaders.add(load);
    return () => loaders.delete(load);
  }, [kind, id]);
  return entry;
}

const hooks = {
  useTeam: (id) => useEntry("teams", id),
  useNotes: (id) => useEntry("notes", id),
  useAddNote: () => (id) => fetch(`/api/notes/${id}`, { method: "POST" }),
};

render(<Page {...hooks} />);
