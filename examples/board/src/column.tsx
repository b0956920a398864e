import { type DragEvent, type ReactNode, useState } from "react";
import { DRAG_TYPE } from "./card";

interface Props {
  status: string;
  name: string;
  count: number;
  children: ReactNode;
  onAdd(title: string): void;
  onDrop(id: string, index: number): void;
}

export function Column({ status, name, count, children, onAdd, onDrop }: Props) {
  const [isTarget, setTarget] = useState(false);
  const [title, setTitle] = useState("");

  function dragOver(event: DragEvent) {
    if (!event.dataTransfer.types.includes(DRAG_TYPE)) return;
    event.preventDefault();
    setTarget(true);
  }

  function drop(event: DragEvent) {
    const id = event.dataTransfer.getData(DRAG_TYPE);
    if (!id) return;
    event.preventDefault();
    setTarget(false);
    const above = [...event.currentTarget.querySelectorAll("li")].filter((card) => {
      const { top, height } = card.getBoundingClientRect();
      return card.dataset.id !== id && top + height / 2 < event.clientY;
    });
    onDrop(id, above.length);
  }

  return (
    <section
      aria-label={name}
      className={status}
      data-target={isTarget}
      onDragOver={dragOver}
      onDragLeave={() => setTarget(false)}
      onDrop={drop}
    >
      <h2>
        {name} <span className="count">{count}</span>
      </h2>
      <ul>{children}</ul>
      <form
        onSubmit={(event) => {
          event.preventDefault();
          if (title.trim()) onAdd(title.trim());
          setTitle("");
        }}
      >
        <input
          aria-label={`Add a task to ${name}`}
          placeholder="+ Add a task"
          maxLength={200}
          value={title}
          onChange={(event) => setTitle(event.target.value)}
        />
      </form>
    </section>
  );
}
