import { unstable_cache } from "next/cache";

import { read } from "../../../../database.js";

async function directive(key) {
  "use cache";
  return read(key);
}

const READERS = {
  directive,
  expiring: unstable_cache(read, ["expiring"], { revalidate: 900 }),
  lasting: unstable_cache(read, ["lasting"]),
};

export async function GET(_request, { params }) {
  return Response.json(await READERS[(await params).kind]("hunter2"));
}
