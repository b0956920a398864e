import { connectPage } from "@tidings/client/page";
import { load } from "./load.jsx";

const { url, drafts } = globalThis.settings;
connectPage({ url, drafts });
load();
