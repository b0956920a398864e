"use client";

import { type PreloadedQuery, useMutation, useQuery } from "@tidings/client/react";
import { type ReactNode, useState } from "react";
import { api } from "@/api";
import type { Issue } from "@/model";
import { AssigneeField, type FieldProps, PriorityField, StatusField } from "./fields";
import { Chip } from "./icons";
import { Unavailable, Unsaved, Viewers } from "./notices";
import { useTeam } from "./workspace";

export function IssueDetail(props: { first: PreloadedQuery<Issue>; children: ReactNode }) {
  const { rows, status, error } = useQuery(props.first);
  const edit = useMutation(api.editIssue);
  const [issue] = rows;
  if (status === "failed") return <Unavailable error={error} />;
  if (!issue) return status !== "pending" && <p className="empty">This issue does not exist.</p>;
  return (
    <div className="detail">
      <article>
        <Title issue={issue} edit={edit.mutate} />
        <p>{issue.description}</p>
        {props.children}
      </article>
      <aside>
        <h2>Properties</h2>
        <StatusField issue={issue} edit={edit.mutate} />
        <PriorityField issue={issue} edit={edit.mutate} />
        <AssigneeField issue={issue} edit={edit.mutate} />
        <h2>Labels</h2>
        <Labels issue={issue} />
        <Viewers issueId={issue.id} />
      </aside>
      {edit.error && <Unsaved />}
    </div>
  );
}

/** Holds a draft while the user types, so that another user's edit does not overwrite it. */
function Title({ issue, edit }: FieldProps) {
  const [draft, setDraft] = useState<string>();
  const save = () => {
    const title = draft?.trim();
    if (title && title !== issue.title) edit({ id: issue.id, title });
    setDraft(undefined);
  };
  return (
    <textarea
      className="title"
      aria-label="Title"
      rows={1}
      maxLength={200}
      value={draft ?? issue.title}
      onChange={(event) => setDraft(event.target.value)}
      onKeyDown={(event) => {
        if (event.key !== "Enter" || event.nativeEvent.isComposing) return;
        event.preventDefault();
        event.currentTarget.blur();
      }}
      onBlur={save}
    />
  );
}

/** These writes are not optimistic: the live query shows them once they have committed. */
function Labels({ issue }: { issue: Issue }) {
  const setLabel = useMutation(api.setLabel);
  const buttons = useTeam().labels.map((label) => {
    const isSet = issue.labels.some((link) => link.label.id === label.id);
    const toggle = () => setLabel.mutate({ issueId: issue.id, labelId: label.id, isSet: !isSet });
    return (
      <button key={label.id} type="button" aria-pressed={isSet} onClick={toggle}>
        <Chip label={label} />
      </button>
    );
  });
  return (
    <div className="label-toggles">
      {buttons}
      {setLabel.error && <Unsaved />}
    </div>
  );
}
