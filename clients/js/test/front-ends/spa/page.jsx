/** The page that the React libraries share. Each hook returns `{ data, isLoading, error }`. */

import { useState, useSyncExternalStore } from "react";
import { createRoot } from "react-dom/client";

function onNavigation(listener) {
  addEventListener("popstate", listener);
  addEventListener("pushstate", listener);
  return () => {
    removeEventListener("popstate", listener);
    removeEventListener("pushstate", listener);
  };
}

function navigate(event) {
  event.preventDefault();
  history.pushState(null, "", event.currentTarget.href);
  dispatchEvent(new Event("pushstate"));
}

function Notes({ id, useNotes }) {
  const { data, isLoading, error } = useNotes(id);
  if (isLoading || error) return <p>{error ? "Error" : "Loading"}</p>;
  return <output>{data.map((note) => note.title).join()}</output>;
}

function Team({ id, useTeam, useNotes, useAddNote }) {
  const { data, isLoading, error } = useTeam(id);
  const addNote = useAddNote();
  const [isOpen, setOpen] = useState(false);
  if (isLoading || error) return <p>{error ? "Error" : "Loading"}</p>;
  return (
    <>
      <main>
        <h1>{data.name}</h1>
        <Notes id={id} useNotes={useNotes} />
      </main>
      <input data-tidings-draft="off" />
      <a href={`${id + 1}`} onClick={navigate}>
        Next
      </a>
      <button type="button" onClick={() => addNote(id)}>
        Add
      </button>
      <button type="button" onClick={() => setOpen(!isOpen)}>
        Archive
      </button>
      <aside>{isOpen && <Notes id={id + 2} useNotes={useNotes} />}</aside>
    </>
  );
}

export function Page(hooks) {
  const path = useSyncExternalStore(onNavigation, () => location.pathname);
  return <Team key={path} id={Number(path.split("/").pop())} {...hooks} />;
}

export function render(element) {
  createRoot(document.querySelector("#root")).render(element);
}
