import { follow } from "@tidings/client/record";
import { headers } from "next/headers";
import { View } from "./view.jsx";

export default async function Page() {
  const { record, settings } = JSON.parse((await headers()).get("x-scenario"));
  follow("records");
  return <View record={record} settings={settings} />;
}
