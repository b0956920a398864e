import { Header } from "@/components/header";
import { IssueList } from "@/components/issue-list";
import { Search } from "@/components/search";
import { PAGE_SIZE, titleOf } from "@/model";
import { requireUser } from "@/server/auth";
import { api, sync } from "@/server/sync";

export default async function Issues({ searchParams }: PageProps<"/">) {
  const { view = "", search = "" } = await searchParams;
  const filter = { view: String(view), search: String(search) };
  const first = await sync.preload(
    api.issues,
    { ...filter, limit: PAGE_SIZE },
    await requireUser(),
  );
  return (
    <>
      <Header title={titleOf(filter.view)}>
        <Search filter={filter} />
      </Header>
      <IssueList first={first} />
    </>
  );
}
