"use client";

import { type PreloadedQuery, useMutation, useQuery } from "@tidings/client/react";
import { type SyntheticEvent, useState } from "react";
import { api } from "@/api";
import type { Comment } from "@/model";
import { Avatar, Day } from "./icons";
import { Unsaved } from "./notices";
import { useTeam } from "./workspace";

export function Comments({ issueId, first }: { issueId: number; first: PreloadedQuery<Comment> }) {
  const { rows } = useQuery(first);
  const { me } = useTeam();
  const add = useMutation(api.addComment, {
    local: (tx, row) => tx.list(api.comments, { issueId }).insert(row.id, { ...row, author: me }),
  });
  const [body, setBody] = useState("");
  const submit = (event: SyntheticEvent) => {
    event.preventDefault();
    setBody("");
    const comment = { id: crypto.randomUUID(), issueId, body, createdAt: new Date() };
    add.mutate(comment).catch(() => setBody((typed) => typed || body));
  };
  return (
    <section className="comments">
      <h2>Comments</h2>
      <ol>
        {rows.map((comment) => (
          <li key={comment.id}>
            <Avatar user={comment.author} /> <b>{comment.author.name}</b>
            <Day date={comment.createdAt} />
            <p>{comment.body}</p>
          </li>
        ))}
      </ol>
      <form className="compose" onSubmit={submit}>
        <textarea
          aria-label="Comment"
          placeholder="Leave a comment"
          rows={3}
          maxLength={5000}
          value={body}
          onChange={(event) => setBody(event.target.value)}
        />
        <button type="submit" className="primary" disabled={!body.trim()}>
          Comment
        </button>
      </form>
      {add.error && <Unsaved />}
    </section>
  );
}
