import { notFound } from "next/navigation";
import { Comments } from "@/components/comments";
import { Header } from "@/components/header";
import { IssueDetail } from "@/components/issue-detail";
import { requireUser } from "@/server/auth";
import { api, sync } from "@/server/sync";

export default async function IssuePage({ params }: PageProps<"/issues/[id]">) {
  const id = Number((await params).id);
  if (!Number.isSafeInteger(id)) notFound();
  const user = await requireUser();
  const [issue, comments] = await Promise.all([
    sync.preload(api.issue, { id }, user),
    sync.preload(api.comments, { issueId: id }, user),
  ]);
  return (
    <>
      <Header title={`TRK-${id}`} />
      <IssueDetail first={issue}>
        <Comments issueId={id} first={comments} />
      </IssueDetail>
    </>
  );
}
