import { connectPage } from "@tidings/client/page";
import { refreshAll } from "$app/navigation";
import { navigating, page } from "$app/state";

const { url, drafts } = globalThis.settings;
const isBusy = () => !page.route.id || Boolean(navigating.to);
connectPage({ url, refresh: refreshAll, isBusy, drafts });
