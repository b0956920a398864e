/** A store that loads each item once, with XMLHttpRequest, from an API on another origin. */

import { connectPage } from "@tidings/client/page";
import axios from "axios";
import { useEffect } from "react";
import { create } from "zustand";
import { Page, render } from "./page.jsx";

const url = globalThis.TIDINGS_URL;
const API = `${globalThis.OTHER_ORIGIN}/api/`;
const http = axios.create({ baseURL: API });

const useStore = create((set) => {
  const loader = (kind) => async (id) => {
    const entry = await http.get(`${kind}/${id}`).then(
      ({ data }) => ({ data }),
      (error) => ({ error }),
    );
    set((state) => ({ [kind]: { ...state[kind], [id]: entry } }));
  };
  return { teams: {}, notes: {}, loadTeam: loader("teams"), loadNotes: loader("notes") };
});

const reloads = {
  teams: ({ teams, loadTeam }) => Object.keys(teams).map(loadTeam),
  notes: ({ notes, loadNotes }) => Object.keys(notes).map(loadNotes),
};
const reload = (key) => reloads[key]?.(useStore.getState());
connectPage({
  url,
  isRead: ({ method, url }) => method === "GET" && url.startsWith(API),
  key: ({ url }) => url.slice(API.length).split(/[/?]/)[0],
  refresh: (keys) => Promise.all((keys.length ? keys : Object.keys(reloads)).flatMap(reload)),
});

function useEntry(kind, load, id) {
  const entry = useStore((state) => state[kind][id]);
  useEffect(() => {
    if (!entry) load(id);
  }, [entry, load, id]);
  return entry ?? { isLoading: true };
}

const hooks = {
  useTeam: (id) => useEntry("teams", useStore.getState().loadTeam, id),
  useNotes: (id) => useEntry("notes", useStore.getState().loadNotes, id),
  useAddNote: () => (id) => http.post(`notes/${id}`),
};

render(<Page {...hooks} />);
