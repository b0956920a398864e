import { liveSWR } from "@tidings/client/swr";
import { createRoot } from "react-dom/client";
import useSWR, { mutate } from "swr";
import { readRecord } from "./api.js";
import { View } from "./view.jsx";

const { url, drafts } = globalThis.settings;
const options = { use: [liveSWR({ url, drafts })] };
globalThis.readAgain = () => mutate("record");

function Page() {
  return <View record={useSWR("record", readRecord, options).data} />;
}

createRoot(document.getElementById("root")).render(<Page />);
