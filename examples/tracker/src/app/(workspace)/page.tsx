import { Header } from "@/components/header";
import { IssueList } from "@/components/issue-list";
import { Search } from "@/components/search";
import { PAGE_SIZE, titleOf } from "@/model";
import { issuePage } from "@/server/queries";

export default async function Issues({ searchParams }: PageProps<"/">) {
  const { view = "", search = "" } = await searchParams;
  const filter = { view: String(view), search: String(search) };
  return (
    <>
      <Header title={titleOf(filter.view)}>
        <Search filter={filter} />
      </Header>
      <IssueList filter={filter} first={await issuePage(filter, { limit: PAGE_SIZE })} />
    </>
  );
}
