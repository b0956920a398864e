/** The Laravel guide's recipe for Inertia. A test aliases the import to each version and adapter. */

import { router } from "@inertiajs/react";
import { connectPage } from "@tidings/client/page";

let page;
for (const type of ["navigate", "beforeUpdate"]) {
  router.on(type, ({ detail }) => {
    page = detail.page;
  });
}
const isLive = (prop) => prop !== "flash" && !page.scrollProps?.[prop];
const reload = (onFinish) => {
  const reset = Object.keys(page.props).filter(isLive);
  router.reload({ reset, deferredProps: true, preserveErrors: true, onFinish });
};
connectPage({ url: "http://127.0.0.1:8080", refresh: () => new Promise(reload) });
