import { withFallback } from "@tidings/client/fallback";
import { connectPage } from "@tidings/client/page";
import { load } from "./load.jsx";

const { url, drafts } = globalThis.settings;
connectPage(withFallback({ url, drafts }));
load();
