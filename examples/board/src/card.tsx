import { type KeyboardEvent, useRef, useState } from "react";
import type { Actions, Task } from "./tasks";

export const DRAG_TYPE = "application/x-task";

const STEPS: Record<string, [right: number, down: number]> = {
  ArrowLeft: [-1, 0],
  ArrowRight: [1, 0],
  ArrowUp: [0, -1],
  ArrowDown: [0, 1],
};

interface Props {
  task: Task;
  actions: Actions;
  onStep(task: Task, right: number, down: number): void;
}

export function Card({ task, actions, onStep }: Props) {
  const { id, title, votes } = task;
  const [isEditing, setEditing] = useState(false);
  const handle = useRef<HTMLButtonElement>(null);

  function step(event: KeyboardEvent) {
    const direction = STEPS[event.key];
    if (!direction) return;
    event.preventDefault();
    onStep(task, ...direction);
  }

  function finishEditing(event: KeyboardEvent<HTMLInputElement>) {
    if (event.nativeEvent.isComposing || !["Enter", "Escape"].includes(event.key)) return;
    if (event.key === "Escape") event.currentTarget.value = title;
    handle.current?.focus();
  }

  function save(edited: string) {
    setEditing(false);
    if (edited && edited !== title) actions.rename({ id, title: edited });
  }

  return (
    <li
      data-id={id}
      draggable={!isEditing}
      onDragStart={(event) => event.dataTransfer.setData(DRAG_TYPE, id)}
    >
      <button
        type="button"
        ref={handle}
        id={`move-${id}`}
        className="handle"
        aria-label={`Move ${title}`}
        aria-describedby="help"
        onKeyDown={step}
      />
      {isEditing ? (
        <input
          ref={focus}
          aria-label="Title"
          defaultValue={title}
          maxLength={200}
          onKeyDown={finishEditing}
          onBlur={(event) => save(event.target.value.trim())}
        />
      ) : (
        <button type="button" className="title" onClick={() => setEditing(true)}>
          {title}
        </button>
      )}
      <button
        type="button"
        className="delete"
        aria-label={`Delete ${title}`}
        onClick={() => actions.remove({ id })}
      >
        ×
      </button>
      <button
        type="button"
        className="votes"
        aria-label={`Vote for ${title} (${votes})`}
        onClick={() => actions.vote({ id })}
      >
        {votes}
      </button>
    </li>
  );
}

function focus(input: HTMLInputElement | null) {
  input?.focus();
  input?.select();
}
