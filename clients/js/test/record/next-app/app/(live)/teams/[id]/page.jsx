import { isRefetch } from "@tidings/client/record";
import Link from "next/link";
import { notFound, redirect } from "next/navigation";
import { Suspense } from "react";
import { read } from "../../../../database.js";

export async function generateMetadata({ params }) {
  return { title: await read(`title ${(await params).id}`) };
}

async function Streamed() {
  await new Promise((resolve) => setImmediate(resolve));
  return <p id="streamed">{await read("streamed")}</p>;
}

export default async function Team({ params }) {
  const { id } = await params;
  const team = await read(`team ${id}`);
  if (team === "deleted") notFound();
  if (team === "moved") redirect("/teams/2");
  return (
    <>
      <p id="team" data-refetch={isRefetch()}>
        {team}
      </p>
      <Suspense>
        <Streamed />
      </Suspense>
      {id === "3" && <Link href="/slow/1">slow</Link>}
    </>
  );
}
