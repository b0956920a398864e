import { configureStore } from "@reduxjs/toolkit";
import { createApi, fetchBaseQuery, setupListeners } from "@reduxjs/toolkit/query/react";
import { connectPage } from "@tidings/client/page";
import { Provider } from "react-redux";
import { Page, render } from "./page.jsx";

const url = globalThis.TIDINGS_URL;

const api = createApi({
  refetchOnReconnect: true,
  baseQuery: fetchBaseQuery({ baseUrl: "/api" }),
  endpoints: (build) => ({
    team: build.query({ query: (id) => `teams/${id}` }),
    notes: build.query({ query: (id) => `notes/${id}` }),
    addNote: build.mutation({ query: (id) => ({ url: `notes/${id}`, method: "POST" }) }),
  }),
});
const store = configureStore({
  reducer: { api: api.reducer },
  middleware: (defaults) => defaults().concat(api.middleware),
});

setupListeners(store.dispatch, (dispatch, { onOnline }) =>
  connectPage({ url, refresh: () => dispatch(onOnline()) }),
);

const hooks = {
  useTeam: api.useTeamQuery,
  useNotes: api.useNotesQuery,
  useAddNote: () => api.useAddNoteMutation()[0],
};

render(
  <Provider store={store}>
    <Page {...hooks} />
  </Provider>,
);
