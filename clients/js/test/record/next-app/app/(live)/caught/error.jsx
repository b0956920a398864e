"use client";

import { follow, isRefetch } from "@tidings/client/record";

export default function Caught() {
  // Code that both sides share can call the recorder.
  follow("words");
  return <p data-refetch={isRefetch()}>caught</p>;
}
