import { notFound } from "next/navigation";
import { Comments } from "@/components/comments";
import { Header } from "@/components/header";
import { IssueDetail } from "@/components/issue-detail";
import { commentsOf, issueById } from "@/server/queries";

export default async function IssuePage({ params }: PageProps<"/issues/[id]">) {
  const id = Number((await params).id);
  if (!Number.isSafeInteger(id)) notFound();
  const [issue, comments] = await Promise.all([issueById(id), commentsOf(id)]);
  return (
    <>
      <Header title={`TRK-${id}`} />
      <IssueDetail id={id} query={issue}>
        <Comments issueId={id} query={comments} />
      </IssueDetail>
    </>
  );
}
