"use client";

import { type PreloadedQuery, useMutation, usePages } from "@tidings/client/react";
import Link from "next/link";
import { memo, useEffect, useRef } from "react";
import { api } from "@/api";
import { type Issue, PAGE_SIZE } from "@/model";
import { AssigneeField, type FieldProps, PriorityField, StatusField } from "./fields";
import { Chip, Day, Icon } from "./icons";
import { Unavailable, Unsaved, Viewers } from "./notices";

export function IssueList({ first }: { first: PreloadedQuery<Issue> }) {
  const list = usePages(first, { by: ["id"], size: PAGE_SIZE, keepPrevious: true });
  const edit = useMutation(api.editIssue);
  if (list.status === "failed") return <Unavailable error={list.error} />;
  if (list.rows.length === 0) return <p className="empty">No issues match.</p>;
  return (
    <>
      <ul className="issues">
        {list.rows.map((issue) => (
          <IssueRow key={issue.id} issue={issue} edit={edit.mutate} />
        ))}
      </ul>
      {list.hasMore && <More isLoading={list.isLoadingMore} load={list.loadMore} />}
      {edit.error && <Unsaved />}
    </>
  );
}

const IssueRow = memo(function IssueRow({ issue, edit }: FieldProps) {
  return (
    <li data-id={issue.id}>
      <PriorityField issue={issue} edit={edit} />
      <span className="key">TRK-{issue.id}</span>
      <StatusField issue={issue} edit={edit} />
      <Link href={`/issues/${issue.id}`} prefetch={false}>
        {issue.title}
      </Link>
      <Viewers issueId={issue.id} />
      <span className="labels">
        {issue.labels.map(({ label }) => (
          <Chip key={label.id} label={label} />
        ))}
      </span>
      <span className="comment-count" title="Comments">
        {issue.commentCount > 0 && (
          <>
            <Icon name="comment" /> {issue.commentCount}
          </>
        )}
      </span>
      <Day date={issue.createdAt} />
      <AssigneeField issue={issue} edit={edit} />
    </li>
  );
});

/** Loads the next page when the end of the list comes near. */
function More({ isLoading, load }: { isLoading: boolean; load(): void }) {
  const end = useRef<HTMLParagraphElement>(null);
  useEffect(() => {
    if (isLoading || !end.current) return;
    const observer = new IntersectionObserver(
      (entries) => entries.some((entry) => entry.isIntersecting) && load(),
      { rootMargin: "300px" },
    );
    observer.observe(end.current);
    return () => observer.disconnect();
  }, [isLoading, load]);
  return (
    <p ref={end} className="more">
      Loading more…
    </p>
  );
}
