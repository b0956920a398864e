import { Avatar } from "./icons";
import { useOnline, useTeam } from "./workspace";

/** Replaces a query that has failed, usually because the user signed out in another tab. */
export function Unavailable({ error }: { error: Error | undefined }) {
  return (
    <p className="empty" role="alert">
      Updates have stopped: {error?.message}. <a href="/">Reload</a>
    </p>
  );
}

export function Unsaved() {
  return (
    <p className="toast" role="alert">
      Your last change could not be saved.
    </p>
  );
}

/** The other users who have the issue open. */
export function Viewers({ issueId }: { issueId: number }) {
  const { me } = useTeam();
  const viewers = useOnline().filter(
    ({ id, paths }) => id !== me.id && paths.includes(`/issues/${issueId}`),
  );
  return viewers.map((user) => (
    <span key={user.id} className="viewer">
      <Avatar user={user} /> <span>{user.name} is viewing</span>
    </span>
  ));
}
