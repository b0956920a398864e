/** Components that fetch into their own state. */

import { connectPage } from "@tidings/client/page";
import { useCallback, useEffect, useRef, useState } from "react";
import { Page, render } from "./page.jsx";

const url = globalThis.TIDINGS_URL;

const loaders = new Set();
const refresh = () => Promise.all([...loaders].map((load) => load()));
connectPage({ url, refresh });

function useRefresh(load) {
  useEffect(() => {
    loaders.add(load);
    return () => loaders.delete(load);
  }, [load]);
}

function useEntry(kind, id) {
  const [entry, setEntry] = useState({ isLoading: true });
  const latest = useRef();
  const load = useCallback(async () => {
    latest.current = id;
    const data = await (await fetch(`/api/${kind}/${id}`)).json();
    if (latest.current === id) setEntry({ data });
  }, [kind, id]);
  useEffect(() => void load(), [load]);
  useRefresh(load);
  return entry;
}

const hooks = {
  useTeam: (id) => useEntry("teams", id),
  useNotes: (id) => useEntry("notes", id),
  useAddNote: () => (id) => fetch(`/api/notes/${id}`, { method: "POST" }),
};

render(<Page {...hooks} />);
