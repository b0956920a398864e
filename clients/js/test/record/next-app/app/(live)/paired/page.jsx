import { read } from "../../../database.js";
import { Reads } from "./reads.jsx";

export default async function Paired() {
  return (
    <>
      <p>{await read("team indexed")}</p>
      <Reads />
    </>
  );
}
