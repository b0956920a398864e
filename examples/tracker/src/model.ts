/** The types and constants that the server and the page share. */

export const STATUSES = { backlog: "Backlog", todo: "To do", started: "In progress", done: "Done" };
export const PRIORITIES = ["No priority", "Low", "Medium", "High"];
export const PAGE_SIZE = 40;

export type Status = keyof typeof STATUSES;

export interface User {
  id: string;
  name: string;
}

export interface Label {
  id: number;
  name: string;
  hue: number;
}

export interface Issue {
  id: number;
  title: string;
  description: string;
  status: Status;
  priority: number;
  createdAt: Date;
  assignee: User | null;
  labels: { label: Label }[];
  commentCount: number;
}

export type IssueEdit = Pick<Issue, "id"> &
  Partial<Pick<Issue, "title" | "status" | "priority" | "assignee">>;

export interface Comment {
  id: string;
  issueId: number;
  body: string;
  createdAt: Date;
  author: User;
}

/** The list's search parameters. `view` is a status, "mine", or empty for all issues. */
export interface Filter {
  view: string;
  search: string;
}

export function isStatus(view: string): view is Status {
  return Object.hasOwn(STATUSES, view);
}

export function titleOf(view: string): string {
  if (isStatus(view)) return STATUSES[view];
  return view === "mine" ? "My issues" : "All issues";
}
