import { like, submit } from "./api.js";

document.addEventListener("submit", submit);
document.addEventListener("click", ({ target }) => target.id === "like" && like());
