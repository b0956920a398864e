/** A list with a form, in Inertia's Vue adapter. `inertia-react.js` renders the same. */

import "./inertia-page.js";

import { createInertiaApp, Link, router, useForm, usePage } from "inertia-vue3-2";
import { createApp, h } from "vue";

function useList() {
  const form = useForm({ title: "" });
  const page = usePage();
  const onInput = (event) => Object.assign(form, { title: event.target.value });
  return () => {
    const { name, todos, total, extra, errors, flash } = page.props;
    const texts = [total ?? "loading", extra, errors.title, flash.status, page.flash.toast];
    return h("main", [
      h("p", [name, ...todos, ...texts].filter(Boolean).join()),
      h("input", { "data-tidings-draft": "off", value: form.title, onInput }),
      h("button", { onClick: () => form.post(location.pathname) }, "Add"),
      h("button", { onClick: () => router.reload({ only: ["extra"] }) }, "More"),
      h(Link, { href: location.pathname.replace("home", "work") }, () => "Work"),
    ]);
  };
}

const List = { setup: useList, inheritAttrs: false };
createInertiaApp({
  resolve: () => List,
  setup: ({ el, App, props }) => createApp(() => h(App, props)).mount(el),
});
