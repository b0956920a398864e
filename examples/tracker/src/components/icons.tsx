import type { CSSProperties } from "react";
import type { Label, Status, User } from "@/model";

const PATHS = {
  all: "M2.5 4h11M2.5 8h11M2.5 12h7",
  check: "m4 8.5 2.8 2.7L12 5",
  comment: "M2.5 3h11v8H8l-3 2.5V11H2.5z",
  mine: "M8 2.5a2.5 2.5 0 1 0 0 5 2.5 2.5 0 0 0 0-5M3 13.5c1-4.5 9-4.5 10 0",
  plus: "M8 3v10M3 8h10",
  search: "M7 2.5a4.5 4.5 0 1 0 0 9 4.5 4.5 0 0 0 0-9m3.3 7.8 3.2 3.2",
};

const hueStyle = (hue: number) => ({ "--hue": hue }) as CSSProperties;

export function Icon({ name }: { name: keyof typeof PATHS }) {
  return (
    <svg className="icon" viewBox="0 0 16 16" aria-hidden="true">
      <path d={PATHS[name]} />
    </svg>
  );
}

export function Brand() {
  return (
    <div className="brand">
      <Icon name="check" /> <span>Tracker</span>
    </div>
  );
}

export function StatusIcon({ status }: { status: Status }) {
  return (
    <svg className={`icon status ${status}`} viewBox="0 0 16 16" aria-hidden="true">
      <circle cx="8" cy="8" r="6.2" />
      {status === "started" && <path d="M8 4.8a3.2 3.2 0 0 1 0 6.4z" />}
      {status === "done" && <path d="m5.3 8.2 1.9 1.9 3.5-4" />}
    </svg>
  );
}

export function PriorityIcon({ priority }: { priority: number }) {
  return (
    <svg className="icon priority" viewBox="0 0 16 16" aria-hidden="true">
      {[1, 2, 3].map((bar) => (
        <path key={bar} d={`M${bar * 4} 13v${1 - bar * 3.5}`} opacity={bar > priority ? 0.2 : 1} />
      ))}
    </svg>
  );
}

export function Avatar({ user }: { user: User | null }) {
  if (!user) return <span className="avatar unassigned" />;
  const initials = user.name.split(" ").map((word) => word[0]);
  const hue = [...user.id].reduce((sum, letter) => sum + letter.charCodeAt(0) * 97, 0) % 360;
  return (
    <span className="avatar" style={hueStyle(hue)} title={user.name} aria-hidden="true">
      {initials}
    </span>
  );
}

export function Chip({ label }: { label: Label }) {
  return (
    <span className="chip" style={hueStyle(label.hue)}>
      {label.name}
    </span>
  );
}

/** A fixed locale and zone give the same text on the server and in the browser. */
const DAY = new Intl.DateTimeFormat("en", { month: "short", day: "numeric", timeZone: "UTC" });

export function Day({ date }: { date: Date }) {
  return <time dateTime={date.toISOString()}>{DAY.format(date)}</time>;
}
