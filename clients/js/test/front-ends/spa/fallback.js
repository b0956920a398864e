/** A page that fetches its data once. Its own reload, if it has one, reaches only the heading. */

import { connectPage } from "@tidings/client/page";

const url = globalThis.TIDINGS_URL;
const team = location.pathname.split("/").pop();
const read = async (kind) => (await fetch(`/api/${kind}/${team}`)).json();
const select = (selector) => document.querySelector(selector);

async function loadHeading() {
  const { name } = await read("teams");
  select("h1").textContent = name;
  return name;
}

if (globalThis.hasReload) {
  connectPage({ url, refresh: loadHeading });
} else {
  connectPage({ url });
}

sessionStorage.loads = `${sessionStorage.loads ?? ""}x`;
select("#root").innerHTML = `
  <main><h1></h1><output></output></main>
  <form><input id=name></form>
  <form><input id=draft></form>
  <button>Add</button>`;
select("button").onclick = async () => {
  await fetch(`/api/notes/${team}`, { method: "POST" });
  select("output").append(",added");
};
select("#name").value = await loadHeading();
select("output").textContent = (await read("notes")).map((note) => note.title).join();
