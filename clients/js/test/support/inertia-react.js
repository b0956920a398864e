/** A list with a form, in Inertia's React adapter. `inertia-vue.js` renders the same. */

import "./inertia-page.js";

import { createInertiaApp, Link, router, useForm, usePage } from "@inertiajs/react";
import { createElement as h } from "react";
import { createRoot } from "react-dom/client";

function List({ name, todos, total, extra, errors, flash }) {
  const form = useForm({ title: "" });
  const texts = [total ?? "loading", extra, errors.title, flash.status, usePage().flash.toast];
  const onChange = (event) => form.setData("title", event.target.value);
  return h(
    "main",
    null,
    h("p", null, [name, ...todos, ...texts].filter(Boolean).join()),
    h("input", { "data-tidings-draft": "off", value: form.data.title, onChange }),
    h("button", { type: "button", onClick: () => form.post(location.pathname) }, "Add"),
    h("button", { type: "button", onClick: () => router.reload({ only: ["extra"] }) }, "More"),
    h(Link, { href: location.pathname.replace("home", "work") }, "Work"),
  );
}

createInertiaApp({
  resolve: () => List,
  setup: ({ el, App, props }) => createRoot(el).render(h(App, props)),
});
