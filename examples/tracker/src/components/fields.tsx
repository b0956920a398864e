/** The editable properties of an issue. Each is a native select, laid over its current value. */

import type { ReactNode } from "react";
import { type Issue, type IssueEdit, PRIORITIES, STATUSES, type Status } from "@/model";
import { Avatar, PriorityIcon, StatusIcon } from "./icons";
import { useTeam } from "./workspace";

export interface FieldProps {
  issue: Issue;
  edit(changes: IssueEdit): void;
}

export function StatusField({ issue, edit }: FieldProps) {
  const pick = (status: string) => edit({ id: issue.id, status: status as Status });
  return (
    <Picker name="Status" value={issue.status} options={Object.entries(STATUSES)} pick={pick}>
      <StatusIcon status={issue.status} />
    </Picker>
  );
}

export function PriorityField({ issue, edit }: FieldProps) {
  const options = Object.entries(PRIORITIES);
  const pick = (priority: string) => edit({ id: issue.id, priority: Number(priority) });
  return (
    <Picker name="Priority" value={String(issue.priority)} options={options} pick={pick}>
      <PriorityIcon priority={issue.priority} />
    </Picker>
  );
}

export function AssigneeField({ issue, edit }: FieldProps) {
  const { users } = useTeam();
  const options = [["", "Unassigned"], ...users.map(({ id, name }) => [id, name])];
  const pick = (id: string) =>
    edit({ id: issue.id, assignee: users.find((user) => user.id === id) ?? null });
  return (
    <Picker name="Assignee" value={issue.assignee?.id ?? ""} options={options} pick={pick}>
      <Avatar user={issue.assignee} />
    </Picker>
  );
}

interface PickerProps {
  name: string;
  value: string;
  /** Pairs of a value and its text. */
  options: string[][];
  pick(value: string): void;
  children: ReactNode;
}

function Picker({ name, value, options, pick, children }: PickerProps) {
  return (
    <span className="picker">
      {children}
      <span className="value">{options.find(([option]) => option === value)?.[1]}</span>
      <select aria-label={name} value={value} onChange={(event) => pick(event.target.value)}>
        {options.map(([option, text]) => (
          <option key={option} value={option}>
            {text}
          </option>
        ))}
      </select>
    </span>
  );
}
