import { read } from "../../../database.js";

export default async function Page() {
  return <p>{await read("caught")}</p>;
}
