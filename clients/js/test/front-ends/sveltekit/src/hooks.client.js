import { connectPage } from "@tidings/client/page";
import { refreshAll } from "$app/navigation";
import { navigating, page } from "$app/state";

const url = globalThis.TIDINGS_URL;

connectPage({
  url,
  refresh: refreshAll,
  isBusy: () => !page.route.id || Boolean(navigating.to),
  isFailure: (body) => /"error":[{[]/.test(body) && !/"status":4\d\d}/.test(body),
});
