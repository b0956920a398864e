// Keeps the page in sync with the server.

const messages = document.querySelector("#messages");
const state = document.querySelector("#state");
const form = document.querySelector("form");

const events = new EventSource(messages.dataset.events);
events.onopen = () => (state.value = "live");
events.onerror = () => (state.value = "reconnecting");

// Replace the element with the same id, or append a new one.
events.onmessage = ({ data }) => {
  const template = document.createElement("template");
  template.innerHTML = data;
  const message = template.content.firstElementChild;
  const before = document.getElementById(message.id);
  if (before) return before.replaceWith(message);
  messages.append(message);
  message.scrollIntoView({ behavior: "smooth" });
};

// The missed events are no longer available, so reload the page.
events.addEventListener("m0-gap", () => location.reload());

form.author.value = localStorage.getItem("author") ?? "";
form.onsubmit = async (event) => {
  event.preventDefault();
  localStorage.setItem("author", form.author.value);
  const job = event.submitter?.getAttribute("formaction");
  const body = new FormData(form);
  if (!job) form.text.value = "";
  await fetch(job ?? form.action, { method: "post", body, redirect: "manual" });
};

messages.lastElementChild?.scrollIntoView();
