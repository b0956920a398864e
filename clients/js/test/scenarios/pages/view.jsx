"use client";

/** The page of the front ends that use React. */

import { useEffect, useState } from "react";
import { like, submit } from "./api.js";

export function View({ record, settings = globalThis.settings }) {
  if (!record) return <p>Not available</p>;
  return (
    <main>
      <h1>{record.title}</h1>
      <ol>
        {record.rows?.map((row, index) => (
          // biome-ignore lint/suspicious/noArrayIndexKey: the element must pass to another record.
          <li key={index}>
            <button type="button">Delete</button>
            {row}
          </li>
        ))}
      </ol>
      <ul id="comments">
        {record.comments.map((comment) => (
          <li key={comment}>{comment}</li>
        ))}
      </ul>
      <button type="button" onClick={like}>
        Like
      </button>
      {!record.isLocked && <Forms record={record} copiesOnce={settings.copiesOnce} />}
      {settings.dialog && <Rename record={record} copiesOnce={settings.dialog === "copy"} />}
    </main>
  );
}

/** Its fields exist only while it is open. */
function Rename({ record, copiesOnce }) {
  const [first] = useState(record);
  const [isOpen, setOpen] = useState(false);
  const { title, isPublic, tags } = copiesOnce ? first : record;
  return (
    <>
      <button type="button" onClick={() => setOpen(!isOpen)}>
        Rename
      </button>
      {isOpen && (
        <div role="dialog">
          <input aria-label="Name" defaultValue={title} />
          <input aria-label="Public" type="checkbox" defaultChecked={isPublic} />
          {tags.map((tag) => (
            <span key={tag}>{tag}</span>
          ))}
        </div>
      )}
    </>
  );
}

/** Each new `record` overwrites what the reader has typed, unless the form `copiesOnce`. */
function Forms({ record, copiesOnce }) {
  const [values, setValues] = useState(record);
  useEffect(() => {
    if (!copiesOnce) setValues(record);
  }, [record, copiesOnce]);
  const bind = (name) => ({
    name,
    value: values[name],
    onChange: ({ target }) => setValues({ ...values, [name]: target.value }),
  });
  return (
    <>
      <form id="edit" onSubmit={submit} onReset={() => setValues(record)}>
        <input aria-label="Title" {...bind("title")} />
        <textarea aria-label="Notes" {...bind("notes")} />
        {copiesOnce && (
          <input aria-label="Price" name="price" value={`$${values.count}`} readOnly />
        )}
        <button type="submit">Save</button>
        <button type="reset">Cancel</button>
      </form>
      <form id="reply" onSubmit={submit}>
        <textarea name="comment" aria-label="Comment" />
        <button type="submit">Send</button>
      </form>
    </>
  );
}
